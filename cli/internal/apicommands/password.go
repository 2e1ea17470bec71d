package apicommands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// passwordFlag lets a script pass a password without exposing it in the process list.
func passwordFlag() cli.Flag {
	return &cli.BoolFlag{Name: "password-stdin", Usage: "read the password from standard input instead of prompting for it"}
}

// newPassword reads a user's new password. With --password-stdin it reads standard input; otherwise
// it prompts twice on the terminal.
func newPassword(c *cli.Context, whose string) (string, error) {
	if c.Bool("password-stdin") {
		return readPassword(c, "password-stdin", "-")
	}
	ask, err := asker(c)
	if err != nil {
		return "", err
	}
	return askTwice(whose, ask)
}

// readPassword reads a flag's password from a file, or from standard input if the path is "-".
func readPassword(c *cli.Context, flag, path string) (string, error) {
	password, err := files.ReadInput(c, path, func(r io.Reader) (string, error) { return files.ReadPassword("--"+flag, r) })
	files.WarnOfBlanks(c, "--"+flag, password)
	return password, err
}

// askTwice prompts for a new password and its confirmation. It allows three attempts.
func askTwice(whose string, ask func(prompt string) (string, error)) (string, error) {
	prompt := fmt.Sprintf("New password for %s: ", whose)
	for range 3 {
		first, err := ask(prompt)
		if err != nil {
			return "", err
		}
		if first == "" {
			return "", exit.Usagef("the password must not be empty")
		}
		again, err := ask("Repeat the password: ")
		if err != nil {
			return "", err
		}
		if first == again {
			return first, nil
		}
		prompt = fmt.Sprintf("The passwords differ. New password for %s: ", whose)
	}
	return "", exit.Usagef("the passwords differ")
}

// errNoTerminal is returned when a script omits --password-stdin.
var errNoTerminal = errors.New("there is no terminal to ask for the password on")

// asker returns a function that prompts on the terminal and reads a line without echo.
func asker(c *cli.Context) (func(prompt string) (string, error), error) {
	stdin, ok := c.App.Reader.(*os.File)
	if !ok || !ui.IsTerminal(stdin) {
		return nil, exit.Errorf(exit.Usage, "give it with --password-stdin", "%w", errNoTerminal)
	}
	return func(prompt string) (string, error) {
		_, _ = fmt.Fprint(c.App.ErrWriter, prompt)
		defer func() { _, _ = fmt.Fprintln(c.App.ErrWriter) }()
		return typed(c.Context, int(stdin.Fd()))
	}, nil
}

// typed reads a line from a terminal without echo. If ctx ends first, it restores the terminal and
// abandons the read, since the process is exiting.
func typed(ctx context.Context, terminal int) (string, error) {
	before, err := term.GetState(terminal)
	if err != nil {
		return "", err
	}
	line, err := files.Await(ctx, func() ([]byte, error) { return term.ReadPassword(terminal) })
	if ctx.Err() != nil {
		_ = term.Restore(terminal, before) // There is no way to report an error.
	}
	return string(line), err
}
