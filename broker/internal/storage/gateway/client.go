package gateway

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// Config configures a Client.
type Config struct {
	Group entry.GroupID
	// Session identifies this run of the broker's process.
	Session entry.SessionID
	// Voters is the number of voting replicas that the group should have: see memberlist.Members.QuorumVoters. It
	// determines which ack quorums are weak, that is, smaller than a majority.
	Voters int
	// Self is this broker's name. While this broker leads, the Client uses the group's Server, which it
	// finds in Config.Local. The Client reaches any other leader through Config.Remote.
	Self   string
	Local  *base.Table[entry.GroupID, *Server]
	Remote Remote
	// Timeout is how long a publish may wait without any result from the leader; 0 means no limit.
	Timeout time.Duration
	// Clock gives the date from which a due time counts. It may be nil.
	Clock *clustertime.Clock
	// Now and AfterFunc default to those of package time. A simulation supplies its own.
	Now       func() time.Time
	AfterFunc func(time.Duration, func())
	// Pause detects pauses of this broker's process, such as a SIGSTOP. During one, the leader may give this broker's
	// deliveries to other consumers. Pause is nil for a standalone broker.
	Pause *pause.Detector
	// RequestTick requests an early call of Client.Tick. It is needed because Tick is called only
	// rarely after it has reported that the Client is idle. RequestTick must not block. It may be nil
	// if Client.Tick is called often anyway.
	RequestTick func()
	// OnAccepted is called when a leader has accepted the Client. It must not block, and may be nil.
	OnAccepted func()
	// Moves is shared by all Clients of the broker. It may be nil if no queue moves.
	Moves *Moves
	// OnOwnership is called after a pause of this process, once OwnershipOf can tell whether the
	// channels still own their deliveries.
	OnOwnership func()
}

// An encoded message is preceded by one of these bytes, which selects the receiver.
const (
	ToLeader  = 'L' // the group's Server, or any broker with a replica for the requests of an Asker
	ToGateway = 'G' // a Client, or the Asker; also the messages of package peermsg
)

// Remote carries messages to other brokers. Its methods must not block.
type Remote interface {
	// SendTo returns false if the message is lost. direction is ToLeader or ToGateway.
	SendTo(broker string, direction byte, m groupmsg.Message) bool
	// HasRoom reports whether the lane to a broker can take size bytes now. If not, Client.Writable is
	// called when there may be room.
	HasRoom(broker string, size int) bool
}

// Client connects this broker's connections to one group, whichever broker leads it. All methods
// may be called from any goroutine.
//
// The state that a leader must learn is in a clientSession. The Client holds the lock that orders the requests to it,
// calls the callbacks outside that lock, and lets a request follow its queue to another Client.
type Client struct {
	Config
	// Requests has the calls that change nothing in the Client, such as Count and Purge.
	Requests Requests
	// Here is like Requests, but asks the Client's own group even about a queue that is held or has left it.
	Here Requests
	// Witness lets a leader answer this broker's questions without asking its mirrors.
	Witness Witness
	// Inline has the bodies that came with deliveries.
	Inline InlineBodies

	mu struct {
		sync.Mutex
		err error // set by Stop
		clientSession
	}
	accepted sync.Cond // signalled when a leader answers a greeting
}

// NewClient returns a Client that is disconnected until SetLeader names a leader.
func NewClient(config Config) *Client {
	c := &Client{Config: config}
	c.Requests, c.Here = Requests{leader: follower{c}}, Requests{leader: ownGroup{c}}
	if c.Group == entry.Topology { // Its ops are not those of package queue, so nothing may read them as such.
		c.Moves = nil
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.AfterFunc == nil {
		c.AfterFunc = func(d time.Duration, f func()) { time.AfterFunc(d, f) }
	}
	if c.OnAccepted == nil {
		c.OnAccepted = func() {}
	}
	if c.OnOwnership == nil {
		c.OnOwnership = func() {}
	}
	if c.RequestTick == nil {
		c.RequestTick = func() {}
	}
	c.mu.init(&c.Config, c.connect, c.sendHeld)
	c.accepted.L = &c.mu
	return c
}

// SetVoters updates Config.Voters.
func (c *Client) SetVoters(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Voters = n
}

// Stop fails all pending and future submissions and calls.
func (c *Client) Stop(err error) {
	c.mu.Lock()
	if c.mu.err != nil {
		c.mu.Unlock()
		return
	}
	c.mu.err = err
	unconfirmed, calls := c.mu.submissions.takeAll(), c.mu.calls.takeAll()
	c.mu.link.stop()
	c.accepted.Broadcast()
	c.mu.Unlock()
	for _, s := range unconfirmed {
		if s != nil { // A completed submission leaves nil in the list.
			s.end(raftgroup.Outcome{Err: err})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(calls)) {
		calls[n].answer(c, nil)
	}
}

// Leader returns the last known leader, or "" if there was none since this broker started.
func (c *Client) Leader() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.link.leader
}

// IsLocal reports whether the last known leader is this broker. It takes no lock, so the caller may hold any.
func (c *Client) IsLocal() bool { return c.mu.link.isLocal.Load() }

// Known returns the leader that has accepted the Client's session, or "" if no leader has. It also
// returns the last term that had a leader.
func (c *Client) Known() (leader string, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.link.state == accepted {
		leader = c.mu.link.leader
	}
	return leader, c.mu.link.term
}

// IsNewTerm reports whether term is later than the last known leader's term.
func (c *Client) IsNewTerm(term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return term > c.mu.link.term
}

// AwaitLeader waits until a leader has accepted the Client.
func (c *Client) AwaitLeader(ctx context.Context) error { return c.awaitLeader(ctx, "") }

// awaitLeader waits until the named broker has accepted the Client. An empty name matches any broker.
func (c *Client) awaitLeader(ctx context.Context, broker string) error {
	// A sync.Cond can't wait for a context, so the end of ctx wakes the loop below. The deferred call cancels that.
	defer context.AfterFunc(ctx, func() {
		c.mu.Lock()
		c.accepted.Broadcast()
		c.mu.Unlock()
	})()
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.mu.link.state != accepted || (broker != "" && c.mu.link.leader != broker) {
		if err := cmp.Or(c.mu.err, ctx.Err()); err != nil {
			return err
		}
		c.accepted.Wait()
	}
	return nil
}

// Pending counts the submissions without a result and the calls without an answer.
func (c *Client) Pending() (submissions, calls int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.mu.submissions.unconfirmed {
		if s != nil {
			submissions++
		}
	}
	return submissions, len(c.mu.calls.all)
}

// Unacked returns a copy of a channel's unacked messages from a queue.
func (c *Client) Unacked(id queue.ChannelID, q entry.QueueID) *idset.Set {
	c.mu.Lock()
	defer c.mu.Unlock()
	unacked := &idset.Set{}
	if ch := c.mu.channels[id]; ch != nil && ch.unacked[q] != nil {
		*unacked = ch.unacked[q].Clone()
	}
	return unacked
}

// String describes the Client's state and pending requests.
func (c *Client) String() string {
	submissions, _ := c.Pending()
	c.mu.Lock()
	defer c.mu.Unlock()
	text := fmt.Sprintf("leader %q, term %d, state %v, %d unconfirmed submissions from sequence %d to %d, %d calls",
		c.mu.link.leader, c.mu.link.term, c.mu.link.state, submissions, c.mu.submissions.firstSeq, c.mu.submissions.lastSeq, len(c.mu.calls.all))
	for _, n := range slices.Sorted(maps.Keys(c.mu.calls.all)) {
		text += fmt.Sprintf(" %d:%T%+[2]v", n, c.mu.calls.all[n].request)
	}
	return text
}

// HasChannels reports whether any channel may still hold unacked messages from the Client's group.
func (c *Client) HasChannels() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.channels) > 0
}
