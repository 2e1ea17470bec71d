package links

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestOneOfSeveralLinksToAClusterRunsAndTheOthersStandBy(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	deliveries, lines := down.read("a"), map[string]*proxy.Proxy{}
	for _, name := range []string{"n1", "n2", "n3"} {
		lines[name] = up.proxy()
		down.putUpstream(name, up.uriAt(lines[name].Address()), "")
	}
	down.putPolicy("^news$", `"federation-upstream-set":"all"`)
	for _, key := range []string{"b", "c", "d"} {
		var active []string
		wait.For(t, "one link that runs, while the others stand by", func() bool {
			active = nil
			waiting := 0
			for _, l := range down.links() {
				if lines[l.Upstream] == nil || l.State != apitypes.LinkRunning {
					continue
				} else if strings.HasPrefix(l.Reason, "stands by") {
					waiting++
				} else {
					active = append(active, l.Upstream)
				}
			}
			return len(active) == 1 && waiting == len(lines)-1 &&
				bt.Get[[]apitypes.Queue](t, up.broker, "queues/up")[0].Consumers == 1
		})
		down.Bind("reader", key, "news")
		wait.For(t, "the new key at the upstream", func() bool {
			return strings.Contains(bt.Request(t, up.broker, bt.Guest, "GET", "bindings/up", "", 200), `"routing_key":"`+key+`"`)
		})
		up.tell(key)
		expectWords(t, deliveries, key)
		wait.For(t, "the link's ack", func() bool { return bt.Get[[]apitypes.Queue](t, up.broker, "queues/up")[0].Messages == 0 })
		if len(lines) > 1 {
			lines[active[0]].Break()
			delete(lines, active[0])
		}
		up.tell("a")
		expectWords(t, deliveries, "a")
	}
}

func TestALinkThatReconnectsPassesNoHistory(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	down.DeclareExchange("recent", "x-recent-history")
	down.Declare("reader", nil)
	down.Bind("reader", "", "recent")
	deliveries := down.Subscribe("reader")
	for i, word := range []string{"first", "second"} {
		down.federate("recent", up.uri(), fmt.Sprintf(`,"consumer-tag":"tag%d"`, i))
		wait.For(t, "the link's new consumer", func() bool {
			return strings.Contains(bt.Request(t, up.broker, bt.Guest, "GET", "consumers", "", 200), fmt.Sprintf(`"tag%d"`, i))
		})
		up.PublishAll("recent", "", bt.Texts(word)...)
		expectWords(t, deliveries, word)
	}
}

func TestALinkSendsItsBindingsWithoutWaitingForEach(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	const count = 20
	line, deliveries := up.proxy(), down.read("key0")
	line.Rewrite(func(sent io.Reader) io.Reader { return &allBindings{Reader: sent, count: count} })
	for i := range count {
		down.Bind("reader", fmt.Sprint("key", i), "news")
	}
	down.federate("news", up.uriAt(line.Address()), "")
	up.tell("key0 key19")
	expectWords(t, deliveries, "key0 key19")
}

// allBindings holds back a link's first binding until the link has sent the given number of bindings.
type allBindings struct {
	io.Reader
	count int
}

func (r *allBindings) Read(p []byte) (n int, err error) {
	for {
		more, err := r.Reader.Read(p[n:])
		n += more
		if seen := bytes.Count(p[:n], []byte("x-bound-from")); err != nil || seen == 0 || seen >= r.count {
			return n, err
		}
	}
}
