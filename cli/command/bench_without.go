//go:build nobench

package command

import (
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// benchCommand stands in for the load generator, which is left out of builds with the tag nobench.
func benchCommand() *cli.Command {
	return &cli.Command{
		Name: "bench", Hidden: true, SkipFlagParsing: true,
		Action: func(*cli.Context) error {
			return exit.Errorf(exit.Usage, "build it without -tags nobench", "this program was built without bench")
		},
	}
}
