package command

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestWhatWasMeantIsSaid(t *testing.T) {
	for line, want := range map[string]string{
		"list queues":                  "mirrormq queue list?",
		"exchanges":                    "mirrormq exchange list?",
		"users list":                   "mirrormq user list?",
		"queue orders delete":          "mirrormq queue delete orders?",
		"queue rm orders":              "mirrormq queue delete orders?",
		"create queue a b":             "mirrormq queue declare a b?",
		"add user shop --tags x":       "mirrormq user add shop?",
		"delete user shop":             "mirrormq user delete shop?",
		"purge queue orders":           "did you mean mirrormq purge orders?",
		"publsh q x":                   `did you mean "publish"?`,
		"zzz":                          `no command "zzz"`,
		"--json status":                "--json belongs behind the command",
		"--url x purge q":              "--url belongs behind the command",
		"publish -n 1 --count 2 q x":   "-n and --count are two names of one flag",
		"get -q":                       "write mirrormq get QUEUE",
		"publish q --file .":           "--file . is a directory",
		"publish q x --confirm false":  "write --confirm=false",
		"publish q x --expiration -5s": "--expiration -5s: not below 0",
		"publish q x --url amqp://127.0.0.1:99999":     "port 99999: 65535 is the last",
		"queue declare q --url amqp://127.0.0.1:99999": "port 99999: 65535 is the last",
		"status --api http://127.0.0.1:99999":          "port 99999: 65535 is the last",
		"status --api 127.0.0.1:15672":                 `--api "127.0.0.1:15672": no HTTP URL`,
		"serve --amqp 127.0.0.1:99999":                 `"99999" is no port`,
		"serve --amqp 5672":                            "write HOST:PORT",
		"serve --admin-user x --admin-password-file .": "--admin-password-file . is a directory",
		"cluster 5":             "the number of brokers is --brokers",
		"cluster --data doc.go": "--data doc.go is no directory",
	} {
		command(t, "", strings.Fields(line)...).want(t, exitUsage, want)
	}
}

func TestBlanksAroundNamesAreTold(t *testing.T) {
	url, api := startBroker(t)
	t.Setenv("MIRRORMQ_URL", url)
	t.Setenv("MIRRORMQ_API", api)
	const blank = `"q " begins or ends with a blank, which counts`
	for _, c := range []struct {
		code int
		args []string
	}{
		{exitUndelivered, []string{"publish", "q ", "x"}},
		{exitNotFound, []string{"publish", "-e", "q ", "x"}},
		{exitNotFound, []string{"consume", "q "}},
		{exitNotFound, []string{"purge", "q "}},
		{exitNotFound, []string{"bind", "amq.direct", "q "}},
		{exitNotFound, []string{"leader", "q "}},
		{exitNotFound, []string{"queues", "q "}},
		{exitNotFound, []string{"user", "delete", "q "}},
		{exitNotFound, []string{"vhost", "delete", "q "}},
		{exitOK, []string{"vhost", "add", "q "}},
		{exitOK, []string{"exchange", "declare", "q "}},
		{exitOK, []string{"queue", "declare", "q "}},
		{exitOK, []string{"publish", "--declare", "q ", "x"}},
		{exitOK, []string{"bind", "amq.direct", "q ", "-k", "q "}},
	} {
		command(t, "", c.args...).want(t, c.code, blank)
	}
	if r := command(t, "", "get", "q "); strings.Contains(r.stderr, "blank") {
		t.Errorf("want no warning about blanks for an existing queue, got %s", r.stderr)
	}
}

func TestFilesOfMessagesAreNamed(t *testing.T) {
	url, _ := startBroker(t)
	t.Setenv("MIRRORMQ_URL", url)
	path := filepath.Join(t.TempDir(), "body")
	command(t, "", "publish", "q", "--file", path).want(t, exitNotFound, "--file "+path+": ")
	command(t, "", "publish", "q", "--file", "").want(t, exitUsage, "--file: the path is empty")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	command(t, "", "publish", "--declare", "q", "--file", path).want(t, exitOK, "--file "+path+" is empty, and so is the message")
}

func TestReadingABodyEndsWithTheCommand(t *testing.T) {
	r, w := io.Pipe() // The pipe stays open and empty.
	defer func() { _ = w.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if code := run(ctx, []string{"mirrormq", "publish", "q", "--file", "-"}, r, io.Discard, io.Discard); code != exitTimeout {
		t.Errorf("exit code %d, want 6", code)
	}
}

func TestRabbitmqadminsArgumentsGetAHint(t *testing.T) {
	s := serveAt(t, t.TempDir())
	defer s.end(t)
	t.Setenv("MIRRORMQ_URL", s.amqp)
	t.Setenv("MIRRORMQ_API", fakeAPI(t, nil))
	for _, c := range []struct {
		line string
		code int
		text string
	}{
		{"declare queue name=x", exitUsage, "did you mean mirrormq declare queue x?"},
		{"exchange declare type=topic name=x", exitUsage, "did you mean mirrormq exchange declare x?"},
		{"vhost add name=x", exitUsage, "did you mean mirrormq vhost add x?"},
		{"purge queue name=x", exitUsage, "did you mean mirrormq purge x?"},
		{"delete queue name=x", exitNotFound, "did you mean mirrormq delete queue x?"},
		{"bind destination=x source=e", exitNotFound, "did you mean mirrormq bind e x?"},
		{"declare queue -- name=x", exitOK, `"name=x"`},
		{"delete queue name=x", exitOK, `"name=x"`},
	} {
		command(t, "", strings.Fields(c.line)...).want(t, c.code, c.text)
	}
}
