package answers

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

func TestOnlyASubscriberOfOneSideGetsAShadow(t *testing.T) {
	home, other := NewCatalog(), NewCatalog()
	for queue, exchange := range map[string]string{
		"subscriber": "events", "on both sides": "events", pumps.MigrationPrefix + "shadow.x": "events",
		"unbound": "", "of a missing exchange": "private", "of the log": "amq.rabbitmq.log",
	} {
		home.AddQueue(queue, true)
		home.AddBinding(queue, exchange, "key", nil)
	}
	home.AddQueue("bridged", false)
	home.AddBinding("bridged", "events", "key", nil)
	for _, exchange := range []string{"", "events", "amq.rabbitmq.log"} {
		other.AddExchange(Exchange{Name: exchange})
	}
	other.AddQueue("on both sides", true)

	shadows, _ := planShadows(home, other)
	if got, want := slices.Collect(maps.Keys(shadows)), []string{"mirrormq.migration.shadow.subscriber"}; !slices.Equal(got, want) {
		t.Errorf("expected the shadows %q, got %q", want, got)
	}
}

func TestTheNumberOfShadowsIsBounded(t *testing.T) {
	home, other := NewCatalog(), NewCatalog()
	other.AddExchange(Exchange{Name: "events"})
	for i := range maxShadows + 3 {
		home.AddQueue(strconv.Itoa(i), true)
		home.AddBinding(strconv.Itoa(i), "events", "", nil)
	}
	if shadows, omitted := planShadows(home, other); len(shadows) != maxShadows || omitted != 3 {
		t.Errorf("expected %d shadows and 3 omitted, got %d and %d", maxShadows, len(shadows), omitted)
	}
}

func TestBindingsThatDifferInAnArgumentsTypeAreDifferent(t *testing.T) {
	number, text := binding{arguments: amqp091.Table{"a": int64(1)}}, binding{arguments: amqp091.Table{"a": "1"}}
	if number.id() == text.id() {
		t.Errorf("expected two ids, got %s twice", text.id())
	}
}

func TestLongNamesGiveDifferentInboxesThatFit(t *testing.T) {
	long := strings.Repeat("x", maxName-1)
	a, b := inboxName(replyPrefix, long+"a"), inboxName(replyPrefix, long+"b")
	if a == b || len(a) > maxName || !pumps.IsHelper(a) {
		t.Errorf("expected two short names of helpers, got %q and %q", a, b)
	}
}
