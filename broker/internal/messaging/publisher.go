package messaging

import (
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/incidents"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/stamps"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
)

// channelMode says how a channel treats publishes. The mode is chosen only once.
type channelMode = uint32

const (
	modePlain channelMode = iota
	modeConfirm
	modeTx
)

// Publisher owns a channel's arriving publish, and the confirm tags of its earlier ones. It turns each complete publish into
// ops for the groups of its queues: see publish.go. Only the goroutine that owns the channel may call its methods.
type Publisher struct {
	parts        *publishParts
	channel      publishingChannel
	transactions *transactions
	tracer       *tracer
	counts       *channelCounts

	mode     atomic.Uint32 // a channelMode
	late     bool          // the connection closes, but this channel still accepts publishes
	incoming incoming
	confirms confirms
}

// publishParts holds the parts of a connection that a publish passes, in that order. All its Publishers share it.
type publishParts struct {
	*clientInfo
	broker    *publishBroker
	alarm     *clientAlarm      // may block the client
	verifier  *routing.Verifier // finds the route
	access    *access.Checker   // checks the property user_id
	producers *producers        // names the producer
	rewriter  rewriter          // changes the properties
	holding   *holding          // counts a body that arrives in pieces
	cpu       *readerSlot       // is released while such a body waits for memory
	router    *routing.Router   // follows the queues that were relocated meanwhile
	tally     *tally            // counts the publish
	submitter *submitter        // takes its ops
	inFlight  *inFlight         // answers it if it is not submitted
	outbox    *output           // returns it if it reaches no queue
}

// publishBroker is what the publishes of all connections need of their Service. Safe from any goroutine.
type publishBroker struct {
	maxMessageSize int64
	stamps         *stamps.Stamper    // may be nil
	clock          *clustertime.Clock // may be nil
	quorums        *atomic.Pointer[queueargs.AckQuorums]
	topology       topologyViewer // has the settings of a bridged message's queue
	held           *heldMemory    // counts a huge body until it is submitted
	incidents      *incidents.Log // records the unroutable publishes
}

// publishingChannel is what a Publisher needs of its Channel, for two rare kinds of publishes: a request that uses
// direct reply-to, and a message that reaches no queue.
type publishingChannel interface {
	ReplyQueue() string
	details() apitypes.ChannelDetails
	appendReturn(dst []byte, r *routing.Route, properties, body []byte) []byte
}

// isAnswered reports whether the client learns the fate of its publishes, by confirms or by commits.
func (p *Publisher) isAnswered() bool { return p.mode.Load() != modePlain }

// nextTag assigns the confirm tag of the publish that has just arrived. It returns 0 if the channel
// is not in confirm mode.
func (p *Publisher) nextTag() uint64 {
	if p.mode.Load() != modeConfirm {
		return 0
	}
	return p.confirms.published.Add(1)
}
