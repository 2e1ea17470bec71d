// Package consent asks a user at a terminal before a command removes something. Without a terminal, it never asks.
package consent

import (
	"bufio"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// YesFlag returns the flag --yes.
func YesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "don't ask for confirmation (without a terminal, the command never asks)"}
}

// Confirm asks for confirmation if there is a terminal and --yes is not set.
func Confirm(c *cli.Context, question string, args ...any) error {
	if !WouldAsk(c) || Agrees(c, fmt.Sprintf(question, args...)) {
		return nil
	}
	return exit.Errorf(exit.Interrupted, "", "nothing was deleted")
}

// WouldAsk reports whether Confirm asks.
func WouldAsk(c *cli.Context) bool { return !c.Bool("yes") && CanAsk(c) }

// CanAsk reports whether a user at a terminal can answer a question.
func CanAsk(c *cli.Context) bool {
	return ui.IsTerminal(c.App.Reader) && ui.IsTerminal(c.App.ErrWriter)
}

// Agrees asks a question, and reports whether the answer is yes.
func Agrees(c *cli.Context, question string) bool {
	_, _ = fmt.Fprint(c.App.ErrWriter, question)
	answer, _ := files.Await(c.Context, func() (string, error) { return bufio.NewReader(c.App.Reader).ReadString('\n') })
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}
