package backbone

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
)

// Backbone connects one broker to all others. Its methods may be called by any
// goroutine.
type Backbone struct {
	limiters [maxBrokers]rate.Limiter // see Line.Rate

	config Config
	self   uint8  // this broker's number
	epoch  uint64 // random, identifies this process
	*subjects

	rosterNow atomic.Pointer[roster]
	joining   sync.Mutex // held while the roster changes

	running  atomic.Value   // the embedded NATS server; read it with embeddedOf(b)
	watching sync.WaitGroup // waits for watchRoutes and watchDials
	answers  answers
	conns    [classes]*conn
	members  *membership
	detours  detours
	gate     gate                      // only for external NATS
	uplink   *uplink                   // only for external NATS
	heardBy  [maxBrokers]atomic.Uint64 // by broker number: the peer's epoch if the peer hears this broker, else 0
	epochs   [maxBrokers]atomic.Uint64 // like heardBy, but the value is also 0 while a lane to the peer is dead
	dead     [maxBrokers]atomic.Uint32 // by broker number: 1 + the class of a dead lane, else 0
	heard    [maxBrokers]atomic.Int64  // by broker number: when that broker was last heard, as the time since b.began
	left     [maxBrokers]atomic.Bool   // by broker number: see HasLeft
	switches [maxBrokers]atomic.Int64  // by broker number: until when IsSwitching is true, as the time since b.began
	quiet    atomic.Uint64             // bit n is set while this broker and broker n are a quiet pair
	began    time.Time
	// lostRoutes carries the numbers of the brokers whose routes were lost, for watchRoutes.
	lostRoutes chan uint8

	serverPayload atomic.Int64 // the NATS server's maximum payload size; 0 while unknown

	closing   atomic.Bool // true once Leave or Close was called
	once      sync.Once
	callbacks struct {
		longlock.RWMutex // held for reading by NATS callbacks
		closed           bool
	}
}

// Start starts the embedded NATS server, or connects to the external ones. If the listen address has a
// host name that does not resolve yet, Start waits until the name resolves or ctx ends.
// Start does not wait for peers; Handler.PeerUp reports them later. Brokers may be started in any
// order. Handlers may be called before Start has returned. An error either wraps errConfig, or says
// why the server can't listen on the address.
func Start(ctx context.Context, config Config) (*Backbone, error) {
	config = config.withDefaults()
	if err := config.validate(); err != nil {
		return nil, err
	}
	if config.listensForRoutes() {
		if err := awaitAddress(ctx, config.Listen, config.Logger); err != nil {
			return nil, err
		}
	}
	b := newBackbone(config)
	if err := b.start(); err != nil {
		return nil, err
	}
	return b, nil
}

// start starts the server, the connections and the goroutines, in this order. After an
// error nothing is left running.
func (b *Backbone) start() error {
	if err := b.config.carrier().start(b); err != nil {
		return err
	}
	b.startAnswering()
	for _, c := range b.conns {
		if err := c.connect(); err != nil {
			b.stopNATS()
			return err
		}
	}
	for _, c := range b.conns {
		go c.w.run()
	}
	go b.members.run()
	if b.uplink != nil {
		b.uplink.start()
	}
	if embeddedOf(b) != nil {
		b.watching.Go(b.watchRoutes)
	}
	return nil
}

// newBackbone builds the parts of a Backbone that need no network.
func newBackbone(config Config) *Backbone {
	b := &Backbone{config: config, epoch: base.RandomID(), began: time.Now(), lostRoutes: make(chan uint8, maxBrokers)}
	r := newRoster(config)
	b.rosterNow.Store(r)
	b.self = r.numbers[config.Name]
	b.subjects = newSubjects(config.Cluster, config.Founders, b.self, b.epoch)
	b.members = newMembership(b)
	b.gate.denials.Interval = time.Minute
	for c := range b.conns {
		b.conns[c] = newConn(b, Class(c))
	}
	return b
}

func (b *Backbone) roster() *roster { return b.rosterNow.Load() }

// name returns the name of broker n.
func (b *Backbone) name(n uint8) string { return b.roster().names[n] }

// other returns a peer's number. It returns false for this broker and for unknown names.
func (b *Backbone) other(name string) (uint8, bool) {
	n, ok := b.roster().numbers[name]
	return n, ok && n != b.self
}

// Addr returns the address on which the embedded server listens for routes. Without that server it
// returns "".
func (b *Backbone) Addr() string {
	if embeddedOf(b) == nil {
		return ""
	}
	return embeddedOf(b).address
}

// Send sends a datagram to a peer. The datagram may get lost. Send never blocks, and copies the
// payload. Errors: errUnknownPeer, ErrDown, errTooLarge, ErrFull (dropped because the send queue is
// full), ErrClosed.
func (b *Backbone) Send(c Class, to string, payload []byte) error {
	n, ok := b.other(to)
	if !ok {
		return errUnknownPeer
	}
	if b.epochs[n].Load() == 0 {
		return ErrDown
	}
	return b.sendDatagram(c, 1<<n, payload)
}

// Broadcast is like Send, but uses a single NATS publish to reach every peer that is up.
func (b *Backbone) Broadcast(c Class, payload []byte) error {
	var set uint64
	for _, n := range b.roster().others {
		if b.epochs[n].Load() != 0 {
			set |= 1 << n
		}
	}
	if set == 0 {
		return ErrDown
	}
	return b.sendDatagram(c, set, payload)
}

func (b *Backbone) sendDatagram(c Class, set uint64, payload []byte) error {
	if b.closing.Load() {
		return ErrClosed
	}
	if len(payload) > b.frameSize(headSize) {
		return errTooLarge
	}
	bytes := append(appendHead(make([]byte, 0, headSize+len(payload)), b.head(kindDatagram)), payload...)
	if !b.conns[c].w.datagram(item{subject: b.subject(c, set), to: set, bytes: bytes}) {
		return ErrFull
	}
	return nil
}

// SendLane joins the pieces of payload into one message, and appends the message to the lanes of
// several peers. The message is published once for all lanes that can accept it now. SendLane never
// blocks. It copies the pieces into a pooled buffer, in O(bytes) time. A *SendError lists the peers
// that did not get the message, each with ErrDown, ErrFull or ErrHeld. The errors errUnknownPeer,
// errTooLarge and ErrClosed apply to all peers.
func (b *Backbone) SendLane(c Class, to []string, payload ...[]byte) error {
	if b.closing.Load() {
		return ErrClosed
	}
	var numbers [maxBrokers]uint8
	recipients, known := numbers[:0], b.roster().numbers
	for _, name := range to {
		n, ok := known[name]
		if !ok || n == b.self {
			return errUnknownPeer
		}
		if !slices.Contains(recipients, n) {
			recipients = append(recipients, n)
		}
	}
	total := 0
	for _, piece := range payload {
		total += len(piece)
	}
	if total > b.config.MaxMessage {
		return errTooLarge
	}
	if len(recipients) == 0 {
		return nil
	}
	return b.conns[c].out.send(recipients, total, payload)
}

// Writable reports whether SendLane would accept a message of this size in bytes now. If not,
// Handler.LaneWritable is called later.
func (b *Backbone) Writable(c Class, to string, size int) bool {
	n, ok := b.other(to)
	return ok && !b.closing.Load() &&
		b.conns[c].out.refusals([]uint8{n}, int64(size+messageCost)) == nil
}

// CarriesLarge reports whether a lane has a message of more than a quarter of its window that the peer has not consumed
// yet. Later messages may wait long behind it, or get ErrFull. A datagram of the same class overtakes it.
func (b *Backbone) CarriesLarge(c Class, to string) bool {
	large := b.conns[c].out.large.Load()
	if large == 0 {
		return false
	}
	n, ok := b.other(to)
	return ok && large&(1<<n) != 0
}

// Heard returns when a peer last sent any frame. If the peer has sent none yet, Heard returns when the
// peer came up. If the peer is down, the result is zero. A live peer is heard at least every 100 ms.
// A quiet peer counts as heard now, because its watchers have sent no alert.
func (b *Backbone) Heard(from string) time.Time {
	n, ok := b.other(from)
	if !ok || b.epochs[n].Load() == 0 {
		return time.Time{}
	}
	if b.isQuiet(n) {
		return time.Now()
	}
	return b.began.Add(time.Duration(b.heard[n].Load()))
}

// DeadLane reports whether a lane to a peer is dead although the peer is alive, and returns that
// lane's traffic class. A peer with such a lane counts as down.
func (b *Backbone) DeadLane(to string) (Class, bool) {
	n, ok := b.other(to)
	dead := b.dead[n].Load()
	return Class(dead - 1), ok && dead > 0
}

// HasLeft reports whether a peer went down because it announced its stop, and has not been up since.
// Unlike a lost route or a refused connection, that proves the end of the peer's process.
func (b *Backbone) HasLeft(name string) bool {
	n, ok := b.other(name)
	return ok && b.left[n].Load()
}

// Detour returns the broker that relays frames to a peer, or "" if the direct route is in use.
func (b *Backbone) Detour(to string) string {
	if n, ok := b.other(to); ok && b.detours.has(n) {
		return b.name(uint8(b.detours.via[n].Load()))
	}
	return ""
}

// isLinkedDirectly reports whether broker n is up without a detour, and all lanes to it are open.
func (b *Backbone) isLinkedDirectly(n uint8) bool {
	for _, c := range b.conns {
		if _, opening := c.out.closedFor(n, time.Now()); opening {
			return false
		}
	}
	return b.epochs[n].Load() != 0 && !b.detours.has(n)
}

// routeLost makes this broker find out at once whether a peer is down, and which of its lanes lost frames.
// Asking all peers would cost frames by the square of the cluster's size, just when it elects leaders.
func (b *Backbone) routeLost(to string) {
	if n, isPeer := b.other(to); isPeer {
		b.members.post(event{kind: eventRouteLost, peer: n})
	}
}

// noteHeard records that a frame arrived from a peer.
func (b *Backbone) noteHeard(n uint8) { b.heard[n].Store(int64(time.Since(b.began))) }

// Consumed gives credit back to a peer for payload bytes that the Backbone's owner has consumed.
// The owner must report every message, including messages that it dropped and messages from before
// a LaneReset.
func (b *Backbone) Consumed(c Class, from string, bytes int) {
	if n, ok := b.other(from); ok {
		b.conns[c].in.consumed(n, bytes)
	}
}

// Reopen lets a broken lane accept messages again (see Config.HoldBroken). The Backbone's owner calls
// it after LaneBroken, and then resends, in order, the messages that may have been lost.
func (b *Backbone) Reopen(c Class, to string) {
	if n, ok := b.other(to); ok {
		b.conns[c].out.reopen(n)
	}
}

// Leave announces a planned stop and waits until every peer that is up has acknowledged the
// announcement. If ctx ends first, Leave returns ctx's error. Lanes neither send nor receive
// afterwards. The caller must still call Close.
func (b *Backbone) Leave(ctx context.Context) error {
	if b.closing.Swap(true) {
		return ErrClosed
	}
	known := make(chan struct{})
	select {
	case b.members.leave <- known:
	case <-b.members.done:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-known:
		return nil
	case <-b.members.done:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close stops everything without telling the peers, and waits until everything has stopped. No handler
// runs after Close has returned. Close is idempotent.
func (b *Backbone) Close() error {
	b.once.Do(func() {
		b.closing.Store(true)
		if b.answers.stop != nil {
			b.answers.stop()
		}
		close(b.members.stop)
		<-b.members.done
		b.watching.Wait()
		if b.uplink != nil {
			b.uplink.stop() // A writer may wait for a frozen server.
		}
		for _, c := range b.conns {
			c.w.close()
		}
		b.stopNATS()
	})
	return nil
}

// stopNATS disables the NATS callbacks, closes the connections and stops the server, in that order.
func (b *Backbone) stopNATS() {
	b.callbacks.Lock()
	b.callbacks.closed = true
	b.callbacks.Unlock()
	if b.answers.stop != nil {
		b.answers.stop()
	}
	b.answers.running.Wait()
	for _, c := range b.conns {
		if c.bus != nil {
			c.bus.close()
		}
	}
	if s := embeddedOf(b); s != nil {
		s.stop()
	}
}

// enter is called at the start of a NATS callback. It returns false if the backbone is closed. If it
// returns true, the callback must call exit.
func (b *Backbone) enter() bool {
	b.callbacks.RLock()
	if b.callbacks.closed {
		b.callbacks.RUnlock()
		return false
	}
	return true
}

func (b *Backbone) exit() { b.callbacks.RUnlock() }

func (b *Backbone) head(k kind) head { return head{kind: k, sender: b.self, epoch: b.epoch} }

// frameSize returns how many payload bytes fit after a header of the given size.
func (b *Backbone) frameSize(header int) int {
	size := int64(b.config.MaxPayload)
	if limit := b.serverPayload.Load(); limit > 0 {
		size = min(size, limit)
	}
	return max(int(size)-header-detourSize, 1)
}

// control sends a control frame to one broker.
func (b *Backbone) control(c Class, to uint8, k kind, v control) {
	b.conns[c].w.control(item{subject: b.subject(c, 1<<to), to: 1 << to, bytes: appendControl(nil, b.head(k), v)})
}

// malformed logs a frame that a peer should not have sent. The peer has a bug or another version.
func (b *Backbone) malformed(c Class, from uint8) {
	b.config.Logger.Warn("ignored a frame from another broker", "class", c.String(), "from", b.name(from), "err", errFrame)
}
