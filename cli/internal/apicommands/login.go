package apicommands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// LoginCommand returns the command "login".
func LoginCommand() *cli.Command {
	return &cli.Command{Name: "login", Usage: "find out why a login fails", Subcommands: []*cli.Command{{
		Name: "test", Usage: "try a login, and show what each backend answers", ArgsUsage: "[NAME]",
		Description: `Prompts for the password or the token, or reads it with --password-stdin. A token
needs no name. The broker asks its backends again, past its cache. The exit code
is 0 only if the login is accepted.

The command itself needs an administrator in --url. If no administrator can log in,
run it on the broker's machine with --data.

Examples:
   mirrormq login test alice --vhost shop
   mirrormq login test --password-stdin --data /var/lib/mirrormq < token.jwt
   mirrormq login test 'CN=shop,O=Example' --certificate`,
		Flags: api.SlowFlags(time.Minute, passwordFlag(),
			&cli.StringFlag{Name: "vhost", Usage: "also ask whether the user may open the vhost `NAME`"},
			&cli.BoolFlag{Name: "certificate", Usage: "test a client whose certificate has this name, without a password"},
			&cli.StringFlag{Name: "data", Usage: "ask the broker that runs with the data directory `DIR`, without logging in"}),
		Action: testLogin,
	}}}
}

func testLogin(c *cli.Context) (err error) {
	err = cmp.Or(cmdline.Excludes(c, "certificate", "password-stdin"), cmdline.Excludes(c, "data", "url", "api"), cmdline.NotEmpty(c, "data"))
	if err != nil {
		return err
	}
	test := apitypes.LoginTest{Username: c.Args().First(), Certificate: c.Bool("certificate"), Vhost: c.String("vhost")}
	switch {
	case c.NArg() > 1, test.Certificate && c.NArg() == 0:
		return exit.Usagef("mirrormq login test needs one user's name, or none for a token")
	case test.Certificate:
	case c.Bool("password-stdin"):
		test.Password, err = readPassword(c, "password-stdin", "-")
	default:
		var ask func(string) (string, error)
		if ask, err = asker(c); err == nil {
			test.Password, err = ask("Password or token: ")
		}
	}
	var result apitypes.LoginResult
	if err == nil {
		err = withLocalOrGiven(c, func(ctx context.Context, a *api.Client) error {
			return a.Do(ctx, http.MethodPost, "login-test", test, &result)
		})
	}
	if err == nil && c.Bool("json") {
		err = ui.PrintJSON(c.App.Writer, result)
	} else if err == nil {
		_, err = fmt.Fprintln(c.App.Writer, loginReport(&result, test.Vhost))
	}
	switch {
	case err != nil:
		return err
	case result.Answer == apitypes.LoginUnavailable, result.Vhost == apitypes.LoginUnavailable:
		return exit.Errorf(exit.Failure, "", "the login was not checked, because a backend is unavailable")
	case result.Answer == apitypes.LoginRefused, result.Vhost == apitypes.LoginRefused:
		return exit.Errorf(exit.Refused, "", "the login is refused")
	}
	return nil
}

// withLocalOrGiven is like api.With, but uses the local operator's token if --data is set.
func withLocalOrGiven(c *cli.Context, f func(context.Context, *api.Client) error) error {
	if c.String("data") == "" {
		return api.With(c, f)
	}
	access, err := localaccess.Read(c.String("data"))
	if err == nil && access.API == "" {
		err = errors.New("the broker has no HTTP without TLS")
	}
	if err != nil {
		return exit.Errorf(exit.Connect, "does a broker with --http run there, and may you read its files?", "--data: %w", err)
	}
	a, err := api.New(access.API)
	if err != nil {
		return err
	}
	defer a.Close()
	a.UseAccess(access)
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	return f(ctx, a)
}

func loginReport(r *apitypes.LoginResult, vhost string) string {
	var lines []string
	add := func(subject, text string) {
		if text != "" {
			lines = append(lines, fmt.Sprintf("%-16s %s", ui.VisibleCell(subject), ui.VisibleCell(text)))
		}
	}
	for _, b := range r.Backends {
		add(b.Backend, strings.TrimSuffix(fmt.Sprintf("%s in %d ms: %s", b.Answer, b.Millis, b.Reason), ": "))
	}
	add("user", r.User)
	add("tags", strings.Join(r.Tags, ", "))
	add("scopes", strings.Join(r.Scopes, " "))
	if !r.Expires.IsZero() {
		add("expires", r.Expires.Format(time.RFC3339))
	}
	add("vhost "+vhost, r.Vhost)
	return strings.Join(lines, "\n")
}
