package command

import (
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// Changing a user's tags keeps the password, whichever of RabbitMQ's algorithms hashed it.
func TestTagsLeaveThePassword(t *testing.T) {
	_, api := startBroker(t)
	sum := sha512.Sum512([]byte("saltsecret"))
	hash := base64.StdEncoding.EncodeToString(append([]byte("salt"), sum[:]...))
	file := `{"users":[{"name":"old","password_hash":"` + hash + `","hashing_algorithm":"rabbit_password_hashing_sha512","tags":"management"}]}`
	command(t, file, "definitions", "import", "-", "--api", api).want(t, exitOK)
	as := strings.Replace(api, "guest:guest", "old:secret", 1)
	command(t, "", "queues", "--api", as).want(t, exitOK)
	command(t, "", "user", "tags", "old", "administrator", "--api", api).want(t, exitOK)
	command(t, "", "user", "list", "--api", as).want(t, exitOK)
}

// A tour of users and vhosts against a broker.
func TestUsersAndVhosts(t *testing.T) {
	amqpURL, api := startBroker(t)
	run := func(stdin, line string) result {
		t.Helper()
		return command(t, stdin, append(strings.Fields(line), "--api", api)...)
	}
	as := func(who string) string { return strings.Replace(amqpURL, "guest:guest", who, 1) }
	publish := func(who string) result {
		t.Helper()
		return command(t, "", "publish", "q", "x", "--url", as(who))
	}
	command(t, "", "declare", "queue", "q", "--url", amqpURL).want(t, exitOK)

	run("secret\n", "user add shop --password-stdin").want(t, exitOK, `user "shop" is there`, "mirrormq user permit shop")
	run("secret\n", "user add shop --password-stdin").want(t, exitRefused, `there is a user "shop" already`, "hint: ")
	publish("shop:secret").want(t, exitRefused, "access to vhost '/' refused for user 'shop'")
	command(t, "", "user", "permit", "shop", "--configure", "", "--read", "^none$", "--api", api).want(t, exitOK, `may use vhost "/"`)
	publish("shop:secret").want(t, exitOK)
	command(t, "", "get", "q", "--url", as("shop:secret")).want(t, exitRefused, "read access to queue 'q'")
	run("", "user list").want(t, exitOK).wantOut(t, "NAME   TAGS           VHOST  CONFIGURE  WRITE  READ\n"+
		"guest  administrator  /      .*         .*     .*\nshop   -              /      \"\"         .*     ^none$\n")

	// The user has no access to the HTTP API yet.
	shopAPI := strings.Replace(api, "guest:guest", "shop:secret", 1)
	command(t, "", "queues", "--api", shopAPI).want(t, exitRefused, `does not let user "shop" do that: Not management user`, "hint: an administrator")
	run("", "user tags shop management").want(t, exitOK, `has the tags management`)
	command(t, "", "queues", "--api", shopAPI).want(t, exitOK)
	command(t, "", "user", "list", "--api", shopAPI).want(t, exitRefused, "Not administrator user")
	run("", "user tags shop").want(t, exitOK, "has no tags")
	publish("shop:secret").want(t, exitOK) // The password is unchanged.

	run("new\n", "user password shop --password-stdin").want(t, exitOK)
	publish("shop:secret").want(t, exitRefused, `refused the login of user "shop"`)
	publish("shop:new").want(t, exitOK)

	run("", "vhost add test --description try").want(t, exitOK, `vhost "test" is there; guest may do everything in it`)
	run("", "vhost add test").want(t, exitRefused, "already")
	run("", "user permit shop --vhost test").want(t, exitOK)
	command(t, "", "publish", "--declare", "here", "x", "--url", as("shop:new")+"test").want(t, exitOK)
	run("", "vhost list").want(t, exitOK).wantOut(t, "NAME  READY  UNACKED  DESCRIPTION\n/     3      0        Default virtual host\ntest  1      0        try\n")
	run("", "user forbid shop --vhost test").want(t, exitOK)
	run("", "user forbid shop --vhost test").want(t, exitNotFound, `no permissions in vhost "test"`)
	run("", "vhost delete test").want(t, exitOK)
	run("", "vhost delete test").want(t, exitNotFound, `there is no vhost "test"`)

	run("", "user permit shop --vhost nope").want(t, exitNotFound, `there is no user "shop", or no vhost "nope"`)
	run("", "user permit shop --read (").want(t, exitUsage, "missing closing )")
	run("", "user delete guest").want(t, exitRefused, "the last administrator")
	run("", "user delete shop").want(t, exitOK)
	for _, line := range []string{"user delete shop", "user tags shop", "user password shop --password-stdin"} {
		run("x", line).want(t, exitNotFound, `there is no user "shop"`)
	}
	if r := run("", "user list --json").want(t, exitOK); !strings.Contains(r.stdout, `"name": "guest"`) {
		t.Errorf("user list --json printed %s, want guest in it", r.stdout)
	}
}

func TestWhereAPasswordComesFrom(t *testing.T) {
	_, api := startBroker(t)
	add := []string{"user", "add", "u", "--api", api}
	command(t, "secret", add...).want(t, exitUsage, "no terminal to ask for the password on", "hint: give it with --password-stdin")
	for stdin, text := range map[string]string{
		"": "no password in it", "\n": "no password in it", "a\nb\n": "more than one line",
		strings.Repeat("x", maxPassword+1): "more than 32.0 KiB",
	} {
		command(t, stdin, append(add, "--password-stdin")...).want(t, exitUsage, "--password-stdin: ", text)
	}
	command(t, "it's $ecret\r\n", append(add, "--password-stdin", "--tags", "management, x")...).want(t, exitOK)
	command(t, "", "queues", "--api", strings.Replace(api, "guest:guest", "u:it%27s%20$ecret", 1)).want(t, exitOK)
}

func TestAPasswordIsTheSameHoweverItWasSaved(t *testing.T) {
	for _, saved := range []string{
		"s3crét", "s3crét\n", "\ufeffs3crét\r\n", "s3crét\n\n  \n", "\ns3crét\r",
		"\xff\xfes\x003\x00c\x00r\x00\xe9\x00t\x00\r\x00\n\x00", "s\x003\x00c\x00r\x00\xe9\x00t\x00",
	} {
		if got, err := readPassword("--flag", strings.NewReader(saved)); got != "s3crét" || err != nil {
			t.Errorf("readPassword(%q) = %q, %v; want s3crét", saved, got, err)
		}
	}
	if _, err := readPassword("--flag", strings.NewReader("s3cr\xe9t\n")); err == nil || classify(err).code != exitUsage ||
		!strings.Contains(err.Error(), "--flag: line 1 is not UTF-8 text: save the file as UTF-8") {
		t.Errorf("Windows-1252: got %v, want an error that asks for UTF-8", err)
	}
}

func TestBlanksInAPasswordAreTold(t *testing.T) {
	for password, want := range map[string]string{"a b": "", " a": "with a space", "a\u00a0": "with a space", "a\u00a0b": "no-break space"} {
		var told strings.Builder
		tellBlanks(cli.NewContext(&cli.App{ErrWriter: &told}, nil, nil), "--flag", password)
		if !strings.Contains(told.String(), want) || (want == "") != (told.Len() == 0) {
			t.Errorf("%q: the warning is %q, want %q", password, told.String(), want)
		}
	}
}

func TestAPasswordIsAskedForTwice(t *testing.T) {
	for _, c := range []struct {
		typed []string
		want  string
	}{
		{[]string{"a", "a"}, "a"},
		{[]string{"a", "b", "c", "c"}, "c"},
		{[]string{"a", "b", "a", "b", "a", "b"}, "the two differ"},
		{[]string{""}, "the password must not be empty"},
		{nil, "nothing more"},
	} {
		left := c.typed
		got, err := askTwice("u", func(string) (string, error) {
			if len(left) == 0 {
				return "", errors.New("nothing more")
			}
			defer func() { left = left[1:] }()
			return left[0], nil
		})
		if err != nil {
			got = err.Error()
		}
		if got != c.want || len(left) > 0 {
			t.Errorf("%q: got %q, with %q unread; want %q and all input read", c.typed, got, left, c.want)
		}
	}
}

func TestServeMakesTheFirstAdministrator(t *testing.T) {
	data, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("toor\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := serveAt(t, data, "--admin-user", "root", "--admin-password-file", file)
	api := strings.Replace(s.http, "guest:guest", "root:toor", 1)
	command(t, "", "user", "delete", "guest", "--api", api).want(t, exitNotFound, `there is no user "guest"`)
	command(t, "new", "user", "password", "root", "--password-stdin", "--api", api).want(t, exitOK)
	s.end(t)
	t.Setenv("MIRRORMQ_ADMIN_USER", "root")
	t.Setenv("MIRRORMQ_ADMIN_PASSWORD", "toor")
	s = serveAt(t, data)
	command(t, "", "user", "list", "--api", strings.Replace(s.http, "guest:guest", "root:new", 1)).want(t, exitOK)
	s.end(t)

	for _, c := range []struct {
		args []string
		code int
		text string
	}{
		{[]string{"--admin-password-file", file}, exitUsage, "give one of them"},
		{[]string{"--admin-password", "", "--admin-password-file", file + "x"}, exitNotFound, "--admin-password-file"},
		{[]string{"--admin-password", ""}, exitUsage, `admin user "root": no password`},
		{[]string{"--admin-user", "guest"}, exitUsage, "choose another name"},
		{[]string{"--admin-user", ""}, exitUsage, "no name"},
	} {
		r := command(t, "", append([]string{"serve", "--data", data}, c.args...)...)
		t.Log(fmt.Sprint(c.args))
		r.want(t, c.code, c.text)
	}
}
