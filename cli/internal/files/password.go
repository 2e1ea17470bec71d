package files

import (
	"errors"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// maxPassword is the maximum size of a password input, in bytes.
const maxPassword = 32 << 10

// ReadPassword reads a password that is one line of text, ignoring blank lines around it. Its error
// messages begin with the name of the flag that supplied the password.
func ReadPassword(flag string, r io.Reader) (string, error) {
	text, err := savedtext.Read(r, maxPassword)
	if errors.Is(err, savedtext.ErrTooLarge) {
		return "", exit.Usagef("%s: more than %s", flag, bytesize.Format(maxPassword))
	}
	if err != nil {
		return "", exit.Errorf(exit.Failure, "", "%s: %w", flag, err)
	}
	if err := savedtext.Check(text); err != nil {
		return "", exit.Usagef("%s: %w", flag, err)
	}
	password := ""
	for line := range strings.Lines(string(text)) {
		switch {
		case strings.TrimSpace(line) == "":
		case password != "":
			return "", exit.Usagef("%s: more than one line", flag)
		default:
			password = strings.TrimRight(line, "\r\n")
		}
	}
	if password == "" {
		return "", exit.Usagef("%s: the input contains no password", flag)
	}
	return password, nil
}

// WarnOfBlanks warns about invisible white space in a password, which may be a mistake.
func WarnOfBlanks(c *cli.Context, flag, password string) {
	if password != strings.TrimSpace(password) {
		ui.Say(c, "%s: the password begins or ends with a space, which is part of the password: remove the space if it is unintended", flag)
	} else if strings.ContainsAny(password, "\u00a0\u202f\u200b") {
		ui.Say(c, "%s: the password has a no-break space, which is part of the password: retype the password if that is unintended", flag)
	}
}
