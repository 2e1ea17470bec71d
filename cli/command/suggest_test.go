package command

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

func TestCompletionSuggestsTheNextWord(t *testing.T) {
	for line, want := range map[string]string{
		"pub":                              "publish",
		"help que":                         "queue queues",
		"queue d":                          "declare delete",
		"get --re":                         "--requeue",
		"get --requeue --re":               "",
		"publish -H a=1 --hea":             "--header",
		"get q --output ":                  "body raw json offsets",
		"consume q -o j":                   "json",
		"publish --confirm=":               "--confirm=true --confirm=false",
		"queue declare --type ":            "classic quorum",
		"exchange declare --type f":        "fanout",
		"consume ":                         "queues",
		"consume --prefetch 5 ":            "queues",
		"consume -- ":                      "queues",
		"consume q ":                       "",
		"publish -e x ":                    "",
		"publish -e ":                      "exchanges",
		"publish --exchange=e":             "--exchange=exchanges",
		"queue declare ":                   "",
		"queue purge ":                     "queues",
		"exchange delete ":                 "exchanges",
		"bind x ":                          "queues",
		"bind x --to-exchange ":            "exchanges",
		"user permit u --vhost ":           "vhosts",
		"user tags u management mon":       "monitoring",
		"user delete ":                     "users",
		"shovel restart ":                  "shovels",
		"transfer ":                        "groups",
		"transfer 1 ":                      "brokers",
		"drain ":                           "brokers",
		"remove --json ":                   "brokers",
		"set ":                             "copies groups",
		"set copies ":                      "",
		"log verify ":                      "files",
		"serve --config ":                  "files",
		"status --nonsense --api http://x": "",
	} {
		s := suggester{app: newApp(commands(), nil, io.Discard, io.Discard), ask: func(_ *suggester, things, _ string) []suggestion {
			return []suggestion{{text: things}, {text: "\x1b" + things}}
		}}
		list, files := s.suggest(strings.Split(line, " "))
		var got []string
		for _, o := range list {
			got = append(got, o.text)
		}
		if files {
			got = append(got, "files")
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}

func TestCompletionQueriesTheBrokerOnTheCommandLine(t *testing.T) {
	isolate.DefaultAddresses(t)
	for _, c := range []struct{ api, url, line, addresses, vhost string }{
		{"", "", "consume ", "http://127.0.0.1:15672", "/"},
		{"", "", "consume --url amqps://u:p@h:5671/v%2F ", "amqps://h:5671", "v/"},
		{"", "amqp://a/v,amqp://b:5673/v", "consume ", "amqp://a:5672", "v"},
		{"http://x", "amqp://h:7000/v", "consume ", "http://x:80", "v"},
		{"http://x", "", "consume --url amqp://h ", "amqp://h:5672", "/"},
		{"http://x", "", "leader --vhost v ", "http://x:80", "v"},
		{"http://x", "", "leader --url h/v ", "amqp://h:5672", "v"},
		{"http://x", "", "leader --api http://y ", "http://y:80", "/"},
		{"", "", "consume --url ftp://h ", "", ""},
	} {
		for variable, value := range map[string]string{"MIRRORMQ_API": c.api, "MIRRORMQ_URL": c.url} {
			t.Setenv(variable, value)
			if value == "" {
				_ = os.Unsetenv(variable) // Setenv restores the variable when the test ends.
			}
		}
		s := suggester{app: newApp(commands(), nil, io.Discard, io.Discard)}
		words := strings.Split(c.line, " ")
		s.read(words[:len(words)-1])
		addresses := ""
		brokers, vhost := s.brokersAndVhost()
		if brokers != nil {
			addresses = brokers.Addresses[0].String()
		}
		if addresses != c.addresses || vhost != c.vhost {
			t.Errorf("%+v: got APIs %q and vhost %q, want %q and %q", c, addresses, vhost, c.addresses, c.vhost)
		}
	}
}

func TestSplitLineFollowsShellQuoting(t *testing.T) {
	t.Setenv("X", "a value")
	for _, c := range []struct {
		line     string
		words    []string
		name     string // the completion to insert
		replaced string
		want     string
	}{
		{"m get ", []string{"m", "get", ""}, "a b", "", `a\ b`},
		{"m  get sho", []string{"m", "get", "sho"}, "short's", "sho", `short\'s`},
		{"m get 'sho", []string{"m", "get", "sho"}, "short's", "sho", `short'\''s`},
		{`m get "sho rt`, []string{"m", "get", "sho rt"}, `sho rt$"`, "sho rt", `sho rt\$\"`},
		{`m get a\ b`, []string{"m", "get", "a b"}, "a b c", `a\ b`, `a\ b\ c`},
		{"m get a:b", []string{"m", "get", "a:b"}, "a:bü", "b", "bü"},
		{"m --exchange=am", []string{"m", "--exchange=am"}, "--exchange=amq.direct", "am", "amq.direct"},
		{`m "$X" '$X' ${X}y $Xy $(x)`, []string{"m", "a value", "$X", "a valuey", "", "$(x)"}, "", "", ""},
		{"m '' q", []string{"m", "", "q"}, "q", "q", "q"},
	} {
		words, last := splitLine(c.line)
		if !slices.Equal(words, c.words) {
			t.Errorf("%s: got %q, want %q", c.line, words, c.words)
		}
		if got := last.complete(c.name, c.replaced); c.want != "" && got != c.want {
			t.Errorf("%s: got %s, want %s", c.line, got, c.want)
		}
	}
	for line, want := range map[string]bool{"m get q > ": true, "m get q >f": true, "m get q 2>f x": false, "m get q > f x": false, "m get '>": false} {
		if words, last := splitLine(line); last.redirected != want || slices.Contains(words[:len(words)-1], "f") {
			t.Errorf("%s: words %q, redirected %t; want %t, and no redirection target among the earlier words", line, words, last.redirected, want)
		}
	}
}

func TestCompletionListsQueueNames(t *testing.T) {
	url, api := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_API", api)
	for _, name := range []string{"order one", "order:two", "other"} {
		clitest.Run(t, "", "queue", "declare", name, "--url", url).Want(t, exit.OK)
	}
	clitest.Run(t, "", "completion", "words", "--", "consume", "ord").Want(t, exit.OK).WantOut(t, "order one\t\norder:two\t\n")
	clitest.Run(t, "", "completion", "words", "--line", "mirrormq consume order:", "--replaces=").Want(t, exit.OK).WantOut(t, "two\n")
	if r := clitest.Run(t, "", "completion", "words", "--", "log", "verify", "").Want(t, exit.Failure); r.Stdout+r.Stderr != "" {
		t.Errorf("want no output when completing files, got %s%s", r.Stdout, r.Stderr)
	}
	t.Setenv("MIRRORMQ_API", "http://127.0.0.1:1")
	if r := clitest.Run(t, "", "completion", "words", "--", "consume", "").Want(t, exit.OK); r.Stdout+r.Stderr != "" {
		t.Errorf("want no output without a broker, got %s%s", r.Stdout, r.Stderr)
	}
}
