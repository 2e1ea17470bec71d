package eventexchange

import (
	"strings"
	"testing"

	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestValuesArePrintedAsErlangTerms(t *testing.T) {
	fields := func(table amqp.Table) string { return strings.Join(fieldTerms(table), " ") }
	for _, c := range []struct{ got, want string }{
		{fields(amqp.Table{"b": int64(5), "a": "text"}), `{<<"a">>,longstr,<<"text">>} {<<"b">>,long,5}`},
		{fields(amqp.Table{"a": []any{true, amqp.Table{"b": nil}}}), `{<<"a">>,array,[{bool,true},{table,[{<<"b">>,void,undefined}]}]}`},
		{hostTerm("192.0.2.1"), "{192,0,2,1}"},
		{hostTerm("2001:db8::1"), "{8193,3512,0,0,0,0,0,1}"},
		{hostTerm("unknown"), "unknown"},
		{protocolTerm("AMQP 0-9-1"), "{0,9,1}"},
		{protocolTerm("Web MQTT 3.1.1"), "{'Web MQTT',{3,1,1}}"},
	} {
		if c.got != c.want {
			t.Errorf("got %s, want %s", c.got, c.want)
		}
	}
}
