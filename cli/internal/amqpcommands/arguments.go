package amqpcommands

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// checkNames rejects arguments and keys that are too long for AMQP. It also rejects empty
// arguments, which often come from an unset shell variable. Only the command "queue declare" accepts
// an empty name: the broker then generates one.
func checkNames(c *cli.Context) error {
	for _, name := range append(c.Args().Slice(), c.String("routing-key")) {
		if len(name) > argflags.MaxName {
			return exit.Usagef("%.20q… has %d bytes: names and keys have at most %d", name, len(name), argflags.MaxName)
		}
	}
	declares := strings.HasSuffix(c.Command.HelpName, "queue declare")
	if slices.Contains(c.Args().Slice(), "") && !declares {
		return exit.Usagef("a name is empty")
	}
	return nil
}
