package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/mirrormq/mirrormq/internal/bytesize"
	"github.com/mirrormq/mirrormq/internal/savedtext"
)

// maxPassword is the maximum size of a password input, in bytes.
const maxPassword = 32 << 10

// passwordFlag lets a script pass a password without exposing it in the process list.
func passwordFlag() cli.Flag {
	return &cli.BoolFlag{Name: "password-stdin", Usage: "read the password from standard input instead of prompting for it"}
}

// newPassword reads a user's new password. With --password-stdin it reads standard input; otherwise
// it prompts twice on the terminal.
func newPassword(c *cli.Context, whose string) (string, error) {
	if c.Bool("password-stdin") {
		password, err := await(c.Context, func() (string, error) { return readPassword("--password-stdin", c.App.Reader) })
		tellBlanks(c, "--password-stdin", password)
		return password, err
	}
	ask, err := asker(c)
	if err != nil {
		return "", err
	}
	return askTwice(whose, ask)
}

// askTwice prompts for a new password and its confirmation. It allows three attempts.
func askTwice(whose string, ask func(prompt string) (string, error)) (string, error) {
	prompt := fmt.Sprintf("New password of %s: ", whose)
	for range 3 {
		first, err := ask(prompt)
		if err != nil {
			return "", err
		}
		if first == "" {
			return "", usage("the password must not be empty")
		}
		again, err := ask("Once more: ")
		if err != nil {
			return "", err
		}
		if first == again {
			return first, nil
		}
		prompt = fmt.Sprintf("The two differ. New password of %s: ", whose)
	}
	return "", usage("the two differ")
}

// readPassword reads a password that is one line of text, ignoring blank lines around it. Errors
// begin with flag.
func readPassword(flag string, r io.Reader) (string, error) {
	text, err := savedtext.Read(r, maxPassword)
	if errors.Is(err, savedtext.ErrTooLarge) {
		return "", usage("%s: more than %s", flag, bytesize.Format(maxPassword))
	}
	if err != nil {
		return "", fail(exitFailure, "", "%s: %w", flag, err)
	}
	if err := savedtext.Check(text); err != nil {
		return "", usage("%s: %w", flag, err)
	}
	password := ""
	for line := range strings.Lines(string(text)) {
		switch {
		case strings.TrimSpace(line) == "":
		case password != "":
			return "", usage("%s: more than one line", flag)
		default:
			password = strings.TrimRight(line, "\r\n")
		}
	}
	if password == "" {
		return "", usage("%s: there is no password in it", flag)
	}
	return password, nil
}

// tellBlanks warns about invisible white space in a password, which may be a mistake.
func tellBlanks(c *cli.Context, flag, password string) {
	if password != strings.TrimSpace(password) {
		say(c, "%s: the password begins or ends with a space, which counts: remove the space if it is unintended", flag)
	} else if strings.ContainsAny(password, "\u00a0\u202f\u200b") {
		say(c, "%s: the password has a no-break space, which counts: retype the password if that is unintended", flag)
	}
}

// errNoTerminal is returned when a script omits --password-stdin.
var errNoTerminal = errors.New("there is no terminal to ask for the password on")

// asker returns a function that prompts on the terminal and reads a line without echo.
func asker(c *cli.Context) (func(prompt string) (string, error), error) {
	stdin, ok := c.App.Reader.(*os.File)
	if !ok || !isTerminal(stdin) {
		return nil, fail(exitUsage, "give it with --password-stdin", "%w", errNoTerminal)
	}
	return func(prompt string) (string, error) {
		_, _ = fmt.Fprint(c.App.ErrWriter, prompt)
		defer func() { _, _ = fmt.Fprintln(c.App.ErrWriter) }()
		return typed(c.Context, int(stdin.Fd()))
	}, nil
}

// typed reads a line from a terminal without echo. If ctx ends first, typed restores the terminal
// and abandons the read, since the process is exiting.
func typed(ctx context.Context, terminal int) (string, error) {
	before, err := term.GetState(terminal)
	if err != nil {
		return "", err
	}
	line, err := await(ctx, func() ([]byte, error) { return term.ReadPassword(terminal) })
	if ctx.Err() != nil {
		_ = term.Restore(terminal, before) // There is no way to report an error.
	}
	return string(line), err
}

// firstAdmin returns the credentials of the administrator that serve creates.
func firstAdmin(c *cli.Context) (name, password string, err error) {
	name, password = c.String("admin-user"), c.String("admin-password")
	path := c.String("admin-password-file")
	switch {
	case path == "":
		return name, password, nil
	case password != "":
		return "", "", usage("--admin-password and --admin-password-file: give one of them")
	}
	password, err = passwordFile("--admin-password-file", path)
	tellBlanks(c, "--admin-password-file "+path, password)
	return name, password, err
}
