package copier

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
)

func TestALinkLeavesItsVhostOnlyWithoutALogin(t *testing.T) {
	for _, c := range []struct{ component, value, want string }{
		{"shovel", `{"src-uri":"amqp:///shop","src-queue":"a","dest-uri":"amqp://u:secret@far/x","dest-exchange":"b"}`,
			"from queue 'a' at vhost 'shop' to exchange 'b' at amqp://far/x false"},
		{"shovel", `{"src-uri":["amqp:///shop","amqp://"],"dest-uri":"amqp:///shop"}`, "from vhost 'shop' or vhost '/' to vhost 'shop' true"},
		{"shovel", `{"src-uri":"amqp:///shop","dest-protocol":"local","dest-uri":"amqp://u:secret@far/bank"}`, "from vhost 'shop' to vhost 'bank' true"},
		{"federation-upstream", `{"uri":"amqp://"}`, "from vhost 'shop' false"},
		{"federation-upstream", `{"uri":"amqp:///%2F"}`, "from vhost '/' true"},
	} {
		text, leaves := endsOf(parameters.Parameter{Vhost: "shop", Component: c.component, Value: c.value})
		if got := fmt.Sprint(text, " ", leaves); got != c.want {
			t.Errorf("%s: got %q, want %q", c.value, got, c.want)
		}
	}
}
