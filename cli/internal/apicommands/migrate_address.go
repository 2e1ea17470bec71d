package apicommands

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// parseURLs parses a flag's comma-separated list of URLs. Its errors never quote a URL, which may
// hold a password.
func parseURLs(flag, list string, schemes ...string) ([]*url.URL, error) {
	var urls []*url.URL
	for i, text := range strings.Split(list, ",") {
		where := "--" + flag
		if strings.Contains(list, ",") {
			where += fmt.Sprintf(", URL %d", i+1)
		}
		u, err := url.Parse(strings.TrimSpace(text))
		// An @ after the host means that a character of the password has ended the host early.
		if err != nil || u.Hostname() == "" || !slices.Contains(schemes, u.Scheme) || u.Fragment != "" || (u.User == nil && strings.Contains(text, "@")) {
			return nil, exit.Errorf(exit.Usage, "in a password, write , / ? # % as %2C %2F %3F %23 %25, or use a password file",
				"%s: want a URL such as %s://user:password@HOST", where, schemes[0])
		}
		if _, err := strconv.ParseUint(cmp.Or(u.Port(), "0"), 10, 16); err != nil {
			return nil, exit.Usagef("%s: the highest port is 65535", where)
		}
		urls = append(urls, u)
	}
	return urls, nil
}

// addPasswords completes the URLs that name a user but no password. The side is "from" or "to". The
// password comes from the side's password file, from its environment variable, or from the terminal.
// A file also replaces the passwords that the URLs have.
func addPasswords(c *cli.Context, side string, urls []*url.URL) error {
	fileFlag, variable := side+"-password-file", "MIRRORMQ_"+strings.ToUpper(side)+"_PASSWORD"
	given := os.Getenv(variable)
	if c.IsSet(fileFlag) {
		if !slices.ContainsFunc(urls, func(u *url.URL) bool { return u.User.Username() != "" }) {
			return exit.Usagef("--%s needs --%s with a user's name, such as amqp://USER@HOST", fileFlag, side)
		}
		var err error
		if given, err = readPassword(c, fileFlag, c.String(fileFlag)); err != nil {
			return err
		}
	}
	known := make(map[string]string) // by user
	for _, u := range urls {
		user := u.User.Username()
		password, has := u.User.Password()
		if user == "" {
			continue
		}
		if !has || c.IsSet(fileFlag) {
			password = cmp.Or(known[user], given)
		}
		if password == "" && !has {
			ask, err := asker(c)
			if err != nil {
				return exit.Errorf(exit.Usage, "give it with --"+fileFlag+" FILE, or in "+variable, "the password of user %q at %s is missing", user, u.Host)
			}
			if password, err = ask(fmt.Sprintf("Password of %s at %s: ", ui.PrintableName(user), ui.PrintableName(u.Host))); err != nil {
				return err
			}
		}
		known[user], u.User = password, url.UserPassword(user, password)
	}
	return nil
}

// useDestination makes the command use the brokers that --to names. The flag --to overrides --url and
// the environment. If --api is typed too, it gives the addresses, and --to gives the login that they
// lack.
func useDestination(c *cli.Context) error {
	flag := "to"
	if !c.IsSet("to") {
		l, err := brokerurl.Of(c)
		if err != nil || (l.Source != "--api" && l.Source != brokerurl.APIVariable) {
			return cmp.Or(err, addPasswords(c, "to", nil))
		}
		flag = "api"
	}
	urls, err := parseURLs(flag, c.String(flag), "http", "https", "amqp", "amqps")
	if err != nil {
		return err
	}
	if flag == "to" && cmdline.IsTyped(c, "api") {
		login := urls[0].User
		if urls, err = parseURLs("api", c.String("api"), "http", "https"); err != nil {
			return err
		}
		for _, u := range urls {
			u.User = cmp.Or(u.User, login)
		}
	}
	if err := addPasswords(c, "to", urls); err != nil {
		return err
	}
	var list []string
	for _, u := range urls {
		list = append(list, strings.ReplaceAll(u.String(), ",", "%2C")) // A password may hold the list's separator.
	}
	return useAPIs(c, "--"+flag, strings.Join(list, ","))
}

// useAPIs makes the command use the brokers of a list. The source names the list in errors.
func useAPIs(c *cli.Context, source, list string) error {
	l, err := brokerurl.ParseAPIs(source, list)
	if err == nil {
		brokerurl.Use(c, l)
	}
	return err
}
