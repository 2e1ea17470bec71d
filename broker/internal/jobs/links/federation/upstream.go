package federation

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/linkkeys"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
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
	ackMode        pumps.AckMode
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

// CheckUpstreamSet returns why the value of a set of upstreams is invalid, or "".
func CheckUpstreamSet(p parameters.Parameter) (problem string) {
	var members []map[string]any
	if !linkkeys.DecodeJSON(p.Value, &members) || members == nil {
		return `the value of an upstream set should be a list such as [{"upstream":"NAME"}]`
	}
	for i, member := range members {
		k := &linkkeys.Reader{Object: member}
		if k.Name("upstream") == "" {
			k.Fail("the key upstream should name an upstream")
		}
		new(upstream).parseShared(k)
		if problem := k.Finish(); problem != "" {
			return fmt.Sprintf("member %d of the set: %s", i+1, problem)
		}
	}
	return ""
}

// parseUpstream parses an upstream. The overrides come from a set, and can't replace the URIs.
func parseUpstream(p parameters.Parameter, overrides map[string]any, isAdministrator bool) upstream {
	u, k := upstream{name: p.Name, owner: p.Owner}, &linkkeys.Reader{}
	if !linkkeys.DecodeJSON(p.Value, &k.Object) || k.Object == nil {
		u.problem = "the value of an upstream should be an object"
		return u
	}
	var problem string
	if _, value, given := k.Take("uri"); !given {
		k.Fail("Key uri not found")
	} else if u.uris, problem = pumps.CheckURIs(value, isAdministrator); problem != "" {
		k.Fail("uri %s", problem)
	}
	maps.Copy(k.Object, overrides)
	u.parseShared(k)
	u.problem = k.Finish()
	return u
}

// parseShared reads the keys that upstreams and the members of sets share.
func (u *upstream) parseShared(k *linkkeys.Reader) {
	whole := func(key string, most, otherwise int64) int64 {
		if n, given := k.Whole(most, key); given {
			return n
		}
		return otherwise
	}
	u.exchange, u.queue = link.OrEmpty(k.Text("exchange")), link.OrEmpty(k.Text("queue"))
	u.consumerTag = cmp.Or(link.OrEmpty(k.Text("consumer-tag")), "federation-link-"+u.name)
	u.prefetch = int(whole("prefetch-count", pumps.MaxPrefetch, 1000))
	// Unlike a shovel, a federation link reconnects even if reconnect-delay is 0. Some client
	// libraries send 0 by default.
	u.reconnectDelay = max(time.Duration(whole("reconnect-delay", math.MaxInt32, 5)), 1) * time.Second
	u.ackMode = pumps.AckModes[k.Choice("ack-mode", "on-confirm", "on-publish", "no-ack")]
	u.trustUserID = k.Flag("trust-user-id")
	if u.maxHops = whole("max-hops", math.MaxInt16, 1); u.maxHops == 0 {
		k.Fail("max-hops should be at least 1")
	}
	u.expires, u.messageTTL = whole("expires", maxMilliseconds, 0), whole("message-ttl", maxMilliseconds, -1)
	u.queueType = k.Choice("queue-type", "classic", "quorum")
	u.keepsResources = k.Choice("resource-cleanup-mode", "default", "never") == "never"
	// These keys have no effect.
	k.Text("ha-policy")
	k.Flag("bind-nowait") // A link never waits for each binding.
	k.Choice("channel-use-mode", "multiple", "single")
}

// CheckUpstream returns why an upstream is invalid, or "".
func CheckUpstream(p parameters.Parameter, isAdministrator bool) (problem string) {
	return parseUpstream(p, nil, isAdministrator).problem
}
