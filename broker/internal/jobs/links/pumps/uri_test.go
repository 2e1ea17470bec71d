package pumps

import (
	"fmt"
	"strings"
	"testing"
)

func TestURIsAreParsedAsInRabbitMQ(t *testing.T) {
	for uri, want := range map[string]string{
		"amqp://":                           `amqp:// : guest:guest "" 10s 10s []`,
		"amqp:///%2F":                       `amqp:///%2F : guest:guest "/" 10s 10s []`,
		"amqp://u@/a%20b":                   `amqp:///a%20b : u:guest "a b" 10s 10s []`,
		"amqp://u%40:p%2F@127.0.0.1/":       `amqp://127.0.0.1/ 127.0.0.1:5672 u@:p/ "" 10s 10s []`,
		"amqp://ü:a^b{ |%41@x@127.0.0.1":    `amqp://127.0.0.1 127.0.0.1:5672 ü:a^b{ |A@x "" 10s 10s []`,
		"AMQPS://u:@[::1]/v?password=p&x=y": `amqps://[::1]/v [::1]:5671 u: "v" 10s 10s []`,
		"amqp://127.0.0.1:1?heartbeat=3&connection_timeout=20&auth_mechanism=external&auth_mechanism=PLAIN": `amqp://127.0.0.1:1 127.0.0.1:1 guest:guest "" 3s 20ms [EXTERNAL PLAIN]`,
	} {
		e, err := ParseURI(uri)
		if err != nil {
			t.Errorf("%s: %v", uri, err)
			continue
		}
		if got := fmt.Sprintf("%s %s %s:%s %q %v %v %v", RedactURI(uri), e.address(), e.user, e.password, e.Vhost, e.heartbeat, e.timeout, e.mechanisms); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", uri, got, want)
		}
	}
}

func TestAnInvalidURIShowsNoSecret(t *testing.T) {
	for uri, want := range map[string]string{
		"u:secret@h":                              "must begin with amqp://",
		"amqp://u:secret":                         "percent-encoded",
		"amqp://u:secret%zz@h":                    "percent-encoded",
		"amqp://u:1/secret@h":                     "percent-encoded",
		"amqp://u:1?secret@h":                     "percent-encoded",
		"amqp://u:1#secret@h":                     "percent-encoded",
		"amqp://u:secret@h//":                     "%2F",
		"amqp://u:secret@:1":                      "needs a host",
		"amqp://u:secret@h:65536":                 "1 to 65535",
		"amqp://h?heartbeat=secret":               "heartbeat must be",
		"amqp://h?auth_mechanism=secret":          "auth_mechanism must be",
		"amqps://h?verify=secret":                 "verify must be",
		"amqps://h?keyfile=secret":                "needs certfile",
		"amqps://h?cacertfile=/a&password=secret": "only an administrator",
	} {
		if _, problem := CheckURIs([]any{"amqp://", uri}, false); !strings.Contains(problem, want) || strings.Contains(problem+RedactURI(uri), "secret") {
			t.Errorf("%s: got %q and %q, want %q and no secret", uri, problem, RedactURI(uri), want)
		}
	}
}
