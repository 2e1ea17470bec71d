package apicommands

import (
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// Changing a user's tags keeps the password, no matter which of RabbitMQ's algorithms hashed it.
func TestSettingTagsKeepsThePassword(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	sum := sha512.Sum512([]byte("saltsecret"))
	hash := base64.StdEncoding.EncodeToString(append([]byte("salt"), sum[:]...))
	file := `{"users":[{"name":"old","password_hash":"` + hash + `","hashing_algorithm":"rabbit_password_hashing_sha512","tags":"management"}]}`
	clitest.Run(t, file, "definitions", "import", "-", "--api", api).Want(t, exit.OK)
	as := strings.Replace(api, "guest:guest", "old:secret", 1)
	clitest.Run(t, "", "queues", "--api", as).Want(t, exit.OK)
	clitest.Run(t, "", "user", "tags", "old", "administrator", "--api", api).Want(t, exit.OK)
	clitest.Run(t, "", "user", "list", "--api", as).Want(t, exit.OK)
}

// The test runs the user and vhost commands against a real broker.
func TestUsersAndVhosts(t *testing.T) {
	t.Parallel()
	amqpURL, api := clitest.StartBroker(t)
	run := func(stdin, line string) clitest.Result {
		t.Helper()
		return clitest.Run(t, stdin, append(strings.Fields(line), "--api", api)...)
	}
	as := func(who string) string { return strings.Replace(amqpURL, "guest:guest", who, 1) }
	publish := func(who string) clitest.Result {
		t.Helper()
		return clitest.Run(t, "", "publish", "q", "x", "--url", as(who))
	}
	clitest.Run(t, "", "queue", "declare", "q", "--url", amqpURL).Want(t, exit.OK)

	run("secret\n", "user add shop --password-stdin").Want(t, exit.OK, `user "shop" was created`, "mirrormq user permit shop")
	run("secret\n", "user add shop --password-stdin").Want(t, exit.Refused, `there is a user "shop" already`, "hint: ")
	publish("shop:secret").Want(t, exit.Refused, "access to vhost '/' refused for user 'shop'")
	run("", `user permit shop --read ^shop\.`).Want(t, exit.OK, `read "^shop\."`)
	testsupport.ExpectText(t, "the list", run("", "user list").Stdout, `  ^shop\.`)
	run("", "user permit shop --read \x1b").Want(t, exit.OK, `read "\x1b"`)
	clitest.Run(t, "", "user", "permit", "shop", "--configure", "", "--read", "^none$", "--api", api).Want(t, exit.OK, `may use vhost "/"`)
	publish("shop:secret").Want(t, exit.OK)
	clitest.Run(t, "", "get", "q", "--url", as("shop:secret")).Want(t, exit.Refused, "read access to queue 'q'")
	run("", "user list").Want(t, exit.OK).WantOut(t, "NAME   TAGS           VHOST  CONFIGURE  WRITE  READ\n"+
		"guest  administrator  /      .*         .*     .*\nshop   -              /      \"\"         .*     ^none$\n")

	// The user has no access to the HTTP API yet.
	shopAPI := strings.Replace(api, "guest:guest", "shop:secret", 1)
	clitest.Run(t, "", "queues", "--api", shopAPI).Want(t, exit.Refused, `does not let user "shop" do that: Not management user`, "hint: an administrator")
	run("", "user tags shop management").Want(t, exit.OK, `has the tags management`)
	clitest.Run(t, "", "queues", "--api", shopAPI).Want(t, exit.OK)
	clitest.Run(t, "", "user", "list", "--api", shopAPI).Want(t, exit.Refused, "Not administrator user")
	run("", "user tags shop").Want(t, exit.OK, "has no tags")
	publish("shop:secret").Want(t, exit.OK) // The password is unchanged.

	run("new\n", "user password shop --password-stdin").Want(t, exit.OK)
	publish("shop:secret").Want(t, exit.Refused, `refused the login of user "shop"`)
	publish("shop:new").Want(t, exit.OK)

	run("", "vhost add test --description try").Want(t, exit.OK, `vhost "test" was created; guest may do everything in it`)
	run("", "vhost add test").Want(t, exit.Refused, "already")
	run("", "vhost tracing test --on").Want(t, exit.OK)
	run("", "vhost tracing test").Want(t, exit.OK, `the firehose of vhost "test" is on`)
	run("", "vhost tracing test --off").Want(t, exit.OK)
	run("", "vhost tracing test").Want(t, exit.OK, "is off")
	run("", "user permit shop --vhost test").Want(t, exit.OK)
	clitest.Run(t, "", "publish", "--declare", "here", "x", "--url", as("shop:new")+"test").Want(t, exit.OK)
	run("", "vhost list").Want(t, exit.OK).WantOut(t, "NAME  READY  UNACKED  DESCRIPTION\n/     3      0        Default virtual host\ntest  1      0        try\n")
	run("", "user forbid shop --vhost test").Want(t, exit.OK)
	run("", "user forbid shop --vhost test").Want(t, exit.NotFound, `no permissions in vhost "test"`)
	run("", "vhost delete test").Want(t, exit.OK)
	run("", "vhost delete test").Want(t, exit.NotFound, `there is no vhost "test"`)

	run("", "user permit shop --vhost nope").Want(t, exit.NotFound, `there is no vhost "nope"`)
	run("", "user permit shop --read (").Want(t, exit.Usage, "missing closing )")
	run("", "user delete guest").Want(t, exit.Refused, "the last administrator")
	run("", "user delete shop").Want(t, exit.OK)
	for _, line := range []string{"user delete shop", "user tags shop", "user password shop --password-stdin"} {
		run("x", line).Want(t, exit.NotFound, `there is no user "shop"`)
	}
	if r := run("", "user list --json").Want(t, exit.OK); !strings.Contains(r.Stdout, `"name": "guest"`) {
		t.Errorf("user list --json printed %s, want guest in it", r.Stdout)
	}
}

func TestPasswordInputSources(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	add := []string{"user", "add", "u", "--api", api}
	clitest.Run(t, "secret", add...).Want(t, exit.Usage, "no terminal to ask for the password on", "hint: give it with --password-stdin")
	for stdin, text := range map[string]string{
		"": "contains no password", "\n": "contains no password", "a\nb\n": "more than one line",
		strings.Repeat("x", 32<<10+1): "more than 32.0 KiB",
	} {
		clitest.Run(t, stdin, append(add, "--password-stdin")...).Want(t, exit.Usage, "--password-stdin: ", text)
	}
	clitest.Run(t, "it's $ecret\r\n", append(add, "--password-stdin", "--tags", "management, x")...).Want(t, exit.OK)
	clitest.Run(t, "", "queues", "--api", strings.Replace(api, "guest:guest", "u:it%27s%20$ecret", 1)).Want(t, exit.OK)
}

func TestAPasswordIsAskedForTwice(t *testing.T) {
	for _, c := range []struct {
		typed []string
		want  string
	}{
		{[]string{"a", "a"}, "a"},
		{[]string{"a", "b", "c", "c"}, "c"},
		{[]string{"a", "b", "a", "b", "a", "b"}, "the passwords differ"},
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
			t.Errorf("input %q: got %q, with %q unread; want %q and all input read", c.typed, got, left, c.want)
		}
	}
}

func TestAPasswordIsKeptForTheNextBroker(t *testing.T) {
	t.Parallel()
	_, healthy := clitest.StartBroker(t)
	for verb, status := range map[string]int{"add": http.StatusNotFound, "password": http.StatusOK} {
		dying := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(status)
			_, _ = io.WriteString(w, "{}")
		}))
		defer dying.Close()
		name := map[string]string{"add": "shop", "password": "guest"}[verb]
		clitest.Run(t, "guest\n", "user", verb, name, "--password-stdin", "--api", dying.URL+","+healthy).Want(t, exit.OK)
	}
}
