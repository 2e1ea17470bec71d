package links

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// maxMilliseconds is ten years, the longest time that a queue's arguments may name.
const maxMilliseconds = 315_360_000_000

// upstream holds the settings of a federation upstream, including any overrides from an upstream set.
type upstream struct {
	name, owner string
	// upstream.set is the name of the upstream set if the link takes its owner from that set, and is
	// empty otherwise.
	set string
	// problem says why the value is invalid. Older releases and imports store invalid values too.
	problem string

	uris           []string
	prefetch       int
	reconnectDelay time.Duration
	ackMode        AckMode
	trustUserID    bool
	consumerTag    string

	// These fields are for exchanges.
	exchange       string
	maxHops        int64
	expires        int64 // milliseconds; 0 for never
	messageTTL     int64 // milliseconds; negative for none
	queueType      string
	keepsResources bool

	queue string
}

// checkUpstreamSet returns why the value of a set of upstreams is invalid, or "".
func checkUpstreamSet(p topology.Parameter) (problem string) {
	var members []map[string]any
	if !decodeJSON(p.Value, &members) || members == nil {
		return `the value of an upstream set should be a list such as [{"upstream":"NAME"}]`
	}
	for i, member := range members {
		k := &keyReader{object: member}
		if k.name("upstream") == "" {
			k.fail("the key upstream should name an upstream")
		}
		new(upstream).parseShared(k)
		if problem := k.finish(); problem != "" {
			return fmt.Sprintf("member %d of the set: %s", i+1, problem)
		}
	}
	return ""
}

// parseUpstream parses an upstream. The overrides come from a set, and can't replace the URIs.
func parseUpstream(p topology.Parameter, overrides map[string]any, isAdministrator bool) upstream {
	u, k := upstream{name: p.Name, owner: p.Owner}, &keyReader{}
	if !decodeJSON(p.Value, &k.object) || k.object == nil {
		u.problem = "the value of an upstream should be an object"
		return u
	}
	var problem string
	if _, value, given := k.take("uri"); !given {
		k.fail("Key uri not found")
	} else if u.uris, problem = checkURIs(value, isAdministrator); problem != "" {
		k.fail("uri %s", problem)
	}
	maps.Copy(k.object, overrides)
	u.parseShared(k)
	u.problem = k.finish()
	return u
}

// parseShared reads the keys that upstreams and the members of sets share.
func (u *upstream) parseShared(k *keyReader) {
	whole := func(key string, most, otherwise int64) int64 {
		if n, given := k.whole(most, key); given {
			return n
		}
		return otherwise
	}
	u.exchange, u.queue = orEmpty(k.text("exchange")), orEmpty(k.text("queue"))
	u.consumerTag = cmp.Or(orEmpty(k.text("consumer-tag")), "federation-link-"+u.name)
	u.prefetch = int(whole("prefetch-count", maxPrefetch, 1000))
	// Unlike a shovel, a federation link reconnects even if reconnect-delay is 0. Some client
	// libraries send 0 by default.
	u.reconnectDelay = max(time.Duration(whole("reconnect-delay", math.MaxInt32, 5)), 1) * time.Second
	u.ackMode = ackModes[k.choice("ack-mode", "on-confirm", "on-publish", "no-ack")]
	u.trustUserID = k.flag("trust-user-id")
	if u.maxHops = whole("max-hops", math.MaxInt16, 1); u.maxHops == 0 {
		k.fail("max-hops should be at least 1")
	}
	u.expires, u.messageTTL = whole("expires", maxMilliseconds, 0), whole("message-ttl", maxMilliseconds, -1)
	u.queueType = k.choice("queue-type", "classic", "quorum")
	u.keepsResources = k.choice("resource-cleanup-mode", "default", "never") == "never"
	// These keys have no effect.
	k.text("ha-policy")
	k.flag("bind-nowait") // A link never waits for each binding.
	k.choice("channel-use-mode", "multiple", "single")
}

// checkUpstream returns why an upstream is invalid, or "".
func checkUpstream(p topology.Parameter, isAdministrator bool) (problem string) {
	return parseUpstream(p, nil, isAdministrator).problem
}
