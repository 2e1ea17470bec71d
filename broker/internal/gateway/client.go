package gateway

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/idset"
	"github.com/mirrormq/mirrormq/internal/pause"
	"github.com/mirrormq/mirrormq/queue"
)

// Config is what a Client needs of its broker.
type Config struct {
	Group entry.GroupID
	// Session identifies this run of the broker's process.
	Session entry.SessionID
	// Voters is how many copies the group has: it says which quorums are weak.
	Voters int
	// Connect returns the way to a broker's Server; nil if there is none. The function that
	// it returns must not block, and returns false if the message is lost.
	Connect func(broker string) func(*Message) bool
	// HasRoom reports whether the link to a broker takes so many bytes now. If not, Writable is
	// called when it may. nil for always.
	HasRoom func(broker string, size int) bool
	// WantsBodies reports whether a leader is to send bodies with deliveries even if this broker has a copy
	// of the group: any but this broker itself. nil for none.
	WantsBodies func(leader string) bool
	// Timeout is how long a publish waits while the leader sends no result; 0 for no limit.
	Timeout time.Duration
	// Now is time.Now by default.
	Now func() time.Time
	// Pause notices when this broker was paused; nil for a broker alone.
	Pause *pause.Detector
	// Hurry asks for a call of Tick soon, though the last one has reported that there is no need. It must not
	// block; nil where Tick is called often anyway.
	Hurry func()
	// OnOwnership is called when OwnershipOf knows more after a pause.
	OnOwnership func()
}

// Client is how this broker's connections reach one group, wherever its leader is. All
// methods may be called from any goroutine.
type Client struct {
	Config

	mu struct {
		sync.Mutex
		err error // set by Stop

		leader     string
		term       uint64
		state      clientState
		gone       bool                // since GiveUp; Invariant: only while disconnected
		send       func(*Message) bool // to the leader, unless disconnected
		waiting    []*Message          // for room on the link, in order; behind a submission
		greetings  uint64              // numbers MsgHello
		resumed    bool                // the leader has answered the last MsgResumed
		greetedAt  time.Time
		timeout    time.Duration // for the answer to MsgHello
		epoch      uint32        // of Pause, when MsgHello was sent
		ownerships ownerships

		lastSeq uint64
		// unconfirmed are the submissions from firstSeq on, nil where one has its result.
		unconfirmed []*submission
		firstSeq    uint64
		progress    time.Time // when a result came last

		calls     callTable
		callOrder []uint64 // by number, with those that are answered
		lastCall  uint64

		consumers    consumerTable
		channels     map[queue.ChannelID]*channel
		inlineBodies inlineBodies
	}
	hasBodies atomic.Bool // mu.inlineBodies may have some
	accepted  sync.Cond   // signalled when a leader answers MsgHello
}

// clientState is how far a Client has come with its leader.
type clientState uint8

const (
	// disconnected: there is no leader, no way to it, or a message to it was lost.
	disconnected clientState = iota
	// greeting: MsgHello was sent, and all that is resumed behind it.
	greeting
	// accepted: it was answered.
	accepted
)

func (s clientState) String() string {
	return [...]string{"disconnected", "greeting", "accepted"}[s]
}

// consumer is a consumer of one of this broker's connections.
type consumer struct {
	queue.Consumer
	to *Receiver
	// uncredited counts the deliveries to it without Credit.
	uncredited int
	// unwritten are, without acks, the messages that are not written to its socket yet.
	unwritten idset.Set
	// detached is set if some are still unwritten when it is detached.
	detached bool
}

// channel is what an AMQP channel has of the group.
type channel struct {
	prefetch uint32
	// closed is set while messages that it has rejected are not dead-lettered yet.
	closed  bool
	unacked map[entry.QueueID]*idset.Set
	// by is which consumer has all of unacked; 0 if some were got, or delivered to others.
	by map[entry.QueueID]queue.ConsumerID
}

func NewClient(config Config) *Client {
	c := &Client{Config: config}
	if c.Now == nil {
		c.Now = time.Now
	}
	c.mu.firstSeq = 1
	c.mu.channels = make(map[queue.ChannelID]*channel)
	c.accepted.L = &c.mu
	return c
}

// SetVoters is told how many copies the group has by now.
func (c *Client) SetVoters(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Voters = n
}

// Configure changes the configuration of a Client that is in use. The Client is locked
// meanwhile. For tests.
func (c *Client) Configure(change func(*Config)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.Config)
}

// Stop ends all submissions and calls with an error, and those that come later.
func (c *Client) Stop(err error) {
	c.mu.Lock()
	if c.mu.err != nil {
		c.mu.Unlock()
		return
	}
	c.mu.err = err
	unconfirmed, calls := c.mu.unconfirmed, c.mu.calls.all
	c.mu.unconfirmed, c.mu.calls, c.mu.callOrder, c.mu.waiting = nil, callTable{}, nil, nil
	c.mu.state = disconnected
	c.accepted.Broadcast()
	c.mu.Unlock()
	for _, s := range unconfirmed {
		if s != nil {
			s.end(raftgroup.Outcome{Err: err})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(calls)) {
		calls[n].answer(nil)
	}
}

// Leader is who led last; "" if nobody did since this broker started.
func (c *Client) Leader() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.leader
}

// Known is the leader that has accepted the Client, "" if none has, and the last term that
// had a leader.
func (c *Client) Known() (leader string, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.state == accepted {
		leader = c.mu.leader
	}
	return leader, c.mu.term
}

// IsNewTerm reports whether a term is later than that of the last leader.
func (c *Client) IsNewTerm(term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return term > c.mu.term
}

// AwaitLeader waits until a leader has accepted the Client.
func (c *Client) AwaitLeader(ctx context.Context) error { return c.awaitLeader(ctx, "") }

// awaitLeader waits until that broker, any if it is "", has accepted the Client.
func (c *Client) awaitLeader(ctx context.Context, broker string) error {
	defer context.AfterFunc(ctx, func() {
		c.mu.Lock()
		c.accepted.Broadcast()
		c.mu.Unlock()
	})()
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.mu.state != accepted || broker != "" && c.mu.leader != broker {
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
	for _, s := range c.mu.unconfirmed {
		if s != nil {
			submissions++
		}
	}
	return submissions, len(c.mu.calls.all)
}

// Unacked is what a channel has unacked of a queue.
func (c *Client) Unacked(id queue.ChannelID, q entry.QueueID) *idset.Set {
	c.mu.Lock()
	defer c.mu.Unlock()
	unacked := &idset.Set{}
	if ch := c.mu.channels[id]; ch != nil && ch.unacked[q] != nil {
		*unacked = ch.unacked[q].Clone()
	}
	return unacked
}

// String tells what the Client waits for.
func (c *Client) String() string {
	submissions, _ := c.Pending()
	c.mu.Lock()
	defer c.mu.Unlock()
	text := fmt.Sprintf("leader %q, term %d, %v, %d unconfirmed from %d to %d, %d calls",
		c.mu.leader, c.mu.term, c.mu.state, submissions, c.mu.firstSeq, c.mu.lastSeq, len(c.mu.calls.all))
	for _, n := range slices.Sorted(maps.Keys(c.mu.calls.all)) {
		text += fmt.Sprintf(" %+v", c.mu.calls.all[n].message)
	}
	return text
}
