package messaging

import (
	"context"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Connection is a client's connection. It puts its parts together and passes the protocol's calls on to them.
// Each part owns its state, and points to the parts that it needs, never to the Connection.
//
// The protocol's goroutine that reads the client's input is called the reader. Only it may call the methods,
// unless noted otherwise. The methods that end a connection are in closing.go.
type Connection struct {
	// These fields never change.
	service *Service
	peer    Peer
	clientInfo
	publishing publishParts   // shared by the Publishers of all channels
	tracing    tracedClient   // shared by the tracers of all channels
	declaring  declare.Client // shared by the Declarers of all channels

	// The reader owns these parts.
	cpu       readerSlot       // its CPU slot, and its waits
	access    access.Checker   // what the user may do
	router    routing.Router   // which queues a publish goes to
	verifier  routing.Verifier // whether the routes are up to date
	producers producers        // the names of idempotent producers
	submitter submitter        // the ops that wait for the next flush
	tally     tally            // the counts that are not in the shared counters yet
	quota     quota            // the connection's place within the limits

	// All goroutines share these parts, under the outbox's lock.
	outbox    output   // the ordered output
	inFlight  inFlight // the submissions that wait for their groups
	quorums   quorumWatch
	consumers consumerSet // the consumers, and their deliveries
	alarm     clientAlarm // whether an alarm blocks the client
	counters  counters    // the figures

	// All goroutines share these parts too. Each has a lock of its own, or only atomic fields.
	life       lifecycle       // the state, and the ways to end
	channels   channelSet      // the channels
	supervisor supervisor      // overdue consumers, and consumers whose queues are deleted
	stalls     stalls          // notices a hangup while the socket is not read
	holding    holding         // the memory of unfinished requests
	exclusive  exclusiveQueues // whether queues end with the connection

	work sync.WaitGroup // counts waiting requests, closing channels and the pumps of streams
	// streamReads is a semaphore that limits how many consumers of streams keep chunks in memory at a time. It is
	// nil until a consumer reads a stream.
	streamReads chan struct{}
}

// newConnection wires the parts. They are fields, not pointers, so that they take one allocation together.
func (s *Service) newConnection(client Client, peer Peer) *Connection {
	c := &Connection{service: s, peer: peer, clientInfo: newClientInfo(&client, peer)}
	info, out := &c.clientInfo, &c.outbox
	out.Init(info.started, &spareDeliveries)
	c.counters = counters{outbox: &out.Monitor, types: &s.routing.Types}
	c.alarm = clientAlarm{outbox: out, peer: peer}
	c.inFlight = inFlight{outbox: out, counters: &c.counters, windows: outbox.Windows{Monitor: &out.Monitor}}
	c.consumers = consumerSet{outbox: out, counters: &c.counters, client: info, crowd: &s.held.Consumers}
	c.life = lifecycle{peer: peer, outbox: out, log: info.log, flushed: &c.cpu.flushed}
	c.holding = holding{service: s}
	c.stalls = stalls{service: s, life: &c.life, outbox: out, alarm: &c.alarm, holding: &c.holding}
	c.supervisor = supervisor{service: s, client: info, peer: peer, life: &c.life, outbox: out, consumers: &c.consumers, channels: &c.channels}
	c.supervisor.timeouts.Init(&c.supervisor)
	c.quota = quota{service: s, client: info, channels: &c.channels, consumers: &c.consumers}
	c.cpu = readerSlot{stalls: &c.stalls, slot: slots.Slot{Of: s.slots}}
	c.quorums = quorumWatch{service: s, client: info, peer: peer, outbox: out, life: &c.life}
	c.submitter = submitter{
		service: s, outbox: out, inFlight: &c.inFlight, counters: &c.counters, cpu: &c.cpu, tally: &c.tally, verifier: &c.verifier,
		consumers: &c.consumers, cancelled: c.supervisor.consumerCancelled, quorums: &c.quorums,
	}
	c.producers = producers{client: info}
	c.access = access.Checker{
		Topology: s.metadata, Reader: &c.submitter, Connection: &c.life, Supervisor: &c.supervisor, Replica: &c.verifier,
		Log: info.log, User: info.user, Vhost: info.vhost, ClientID: info.clientID,
	}
	c.access.SetIdentity(client.Identity)
	c.router = routing.Router{Broker: &s.routing, Access: &c.access, Submitter: &c.submitter, Vhost: info.vhost, Owner: info.id}
	c.verifier = routing.Verifier{
		Router: &c.router, Reader: &c.submitter, Input: peer, Producers: &c.producers, Closing: out,
		PromisesAll: client.PromisesAll, InProcess: client.InProcess,
	}
	c.publishing = publishParts{
		clientInfo: info, broker: &s.publishing, alarm: &c.alarm, verifier: &c.verifier, access: &c.access,
		producers: &c.producers, holding: &c.holding, cpu: &c.cpu, router: &c.router, tally: &c.tally,
		submitter: &c.submitter, inFlight: &c.inFlight, outbox: out,
	}
	c.tracing = tracedClient{broker: &s.tracing, client: info, peer: peer}
	c.declaring = declare.Client{
		Broker: &s.declaring, Access: &c.access, Log: info.log, Vhost: info.vhost, ID: info.id,
		IsLink: info.isLink, IsStrict: info.properties[entry.StrictDeclareProperty] == true,
	}
	return c
}

// Connect checks that the user may use the vhost and that no limit is reached, and registers the connection.
// The protocol then completes its handshake, and calls Start.
func (s *Service) Connect(client Client, peer Peer) (*Connection, *amqp.Error) {
	c := s.newConnection(client, peer)
	if refusal := s.checkVhost(&c.access); refusal != nil {
		return nil, refusal
	}
	if refusal := c.quota.addConnection(); refusal != nil {
		return nil, refusal
	}
	if refusal := s.connections.add(c); refusal != nil {
		c.quota.undoAddConnection()
		return nil, refusal
	}
	// The user or the vhost may have been deleted since the first check, so check again. Any later
	// deletion is handled by CloseOrphans, which can now find the connection.
	if refusal := c.access.CheckVhost(); refusal != nil {
		c.Withdraw()
		return nil, refusal
	}
	return c, nil
}

// Start starts the connection's writer. From now until End, the protocol writes only through Send. Start
// returns the context for the client's requests, which ends when the client leaves.
func (c *Connection) Start(ctx context.Context) context.Context {
	name, named := c.properties["connection_name"].(string)
	if !named {
		name, _ = c.properties["product"].(string)
	}
	c.log.Info("connection opened", "user", c.user, "vhost", c.vhost, "client", name)
	ctx = c.life.start(ctx)
	c.outbox.StartWriter(newWriter(ctx, c).run)
	c.access.WatchExpiry()
	c.announce(true) // Tell the ClientObserver.
	return ctx
}

// OpenChannel opens a channel, unless a limit is reached. The number names the channel in lists and logs.
func (c *Connection) OpenChannel(number uint16, sink Sink) (*Channel, error) {
	if refusal := c.quota.addChannel(); refusal != nil {
		return nil, refusal
	}
	ch := newChannel(c, number, c.service.newChannelID(), sink)
	c.service.counts.channelsOpened.Add(1)
	// Channels and consumers share one budget of memory, in which a channel counts as weightBytes.
	c.service.held.Consumers.Add(weightBytes)
	c.channels.add(ch)
	ch.announce(true)
	return ch, nil
}

// Renew replaces the token with which the client has logged in. It ends the consumers that the new
// token doesn't allow. After an error, the connection must fail. Renew does
// nothing for a client that has logged in without a token.
func (c *Connection) Renew(token string) *amqp.Error {
	renewed, refusal := c.access.Renew(token)
	if !renewed {
		return refusal // It is nil for a login without a token.
	}
	c.endRevoked(true)
	return nil
}

// State returns the connection's state. Safe from any goroutine.
func (c *Connection) State() State { return c.life.now() }

// ListedAs returns the connection's name and user. Safe from any goroutine.
func (c *Connection) ListedAs() (name, user string) { return c.name, c.user }

// Stalled reports whether the connection waits for something inside this broker, and so doesn't read
// its socket. Safe from any goroutine.
func (c *Connection) Stalled() bool { return c.stalls.now() }

// Access returns the checker of the user's rights.
func (c *Connection) Access() *access.Checker { return &c.access }

// CPUSlot returns the reader's slot.
func (c *Connection) CPUSlot() CPUSlot { return CPUSlot{&c.cpu} }

// Unflushed reports whether Flush has something to do.
func (c *Connection) Unflushed() bool { return c.submitter.hasWork() }

// Flush submits the publishes and settlements of all channels. It waits while too many submissions are in flight.
// The reader calls it when it has handled all input that has arrived, so that batches are large.
func (c *Connection) Flush() { c.submitter.flushAndCount() }

// Attend does the work for which Peer.Interrupt was called. The consumers that have timed out or lost their rights
// end. It reports whether there was any work.
func (c *Connection) Attend() bool {
	wasCalled := c.supervisor.attend()
	if wasCalled && c.supervisor.rightsInDoubt.Swap(false) {
		c.endRevoked(false)
	}
	return wasCalled
}

// MustPause reports whether the reader must call Pause before it handles its next piece of input.
func (c *Connection) MustPause() bool { return c.outbox.MustPause() }

// Pause waits while an alarm blocks the client, or while the client doesn't read its output.
//
// The client may disconnect meanwhile. Pause then asks the callback handleFirst whether the next piece of input must
// be handled before the client's resources are released, as an ack must. If so, Pause returns, and MustPause stays
// true. Otherwise the state becomes Abandoned, and Pause calls the callback "release", which must call
// Connection.Release.
func (c *Connection) Pause(handleFirst func() bool, release func()) {
	c.submitter.flush()
	// Pending output counts toward the memory that the connection holds, because the output stays in
	// memory until the client reads it.
	unread := c.outbox.Unread()
	c.Hold(unread)
	defer c.Hold(-unread)
	// During a stall, a timer checks for the client's hangup. The whole loop counts as one stall, so that the timer
	// doesn't start over at each wait.
	c.stalls.begin()
	defer c.stalls.end()
	for again := true; again; {
		// During an alarm, run the function that the protocol has set with WhileBlocked to notice its client's close.
		if c.stalls.mustLook() && !c.HasLeft() {
			(*c.stalls.look.Load())()
		}
		var hungUp bool
		c.cpu.waitIdle(func() { hungUp = c.outbox.AwaitReadable() })
		if hungUp && c.State() == Running && handleFirst() {
			return
		}
		if hungUp {
			c.leave(release)
		}
		// Wait again if the reader was woken only to attend to its consumers. Also wait again after a hangup,
		// because an alarm blocks the publishes that are still in the socket too.
		again = c.Attend() || hungUp
	}
}

// WaitFor flushes, and calls f, which may wait for another machine. The reader gives its CPU slot up meanwhile, so the
// wait delays no other connection.
func (c *Connection) WaitFor(f func()) { c.submitter.WaitFor(f) }

// AwaitStored flushes, and waits until all publishes and settlements so far are on the disks of a majority,
// and the writer has taken their confirms. It returns false if some may be lost since the last call, or if the
// connection closes first. A publish that a queue refuses does not count as lost: see TakeRefused.
//
// It costs one fsync, or two if an earlier submission was provisional.
func (c *Connection) AwaitStored() bool { return c.submitter.awaitStored() }

// AwaitConfirms flushes, and waits until the writer has taken the confirms and nacks of all publishes so far.
// It promises nothing about other publishes, or about settlements. It returns false if the connection closes first.
func (c *Connection) AwaitConfirms() bool { return c.submitter.awaitConfirms() }

// TakeRefused reports whether, since the last call, a queue has refused a publish that was sent without confirms.
// The client got no nack for such a publish. Call AwaitStored first.
func (c *Connection) TakeRefused() bool { return c.inFlight.takeRefused() }

// TakeUnrefreshed reports whether, since the last call, a publish without a confirm may have missed a queue, because
// this broker could not refresh its topology. If so, the protocol must not send a reply that promises all earlier
// publishes, such as STOMP's receipt. REQUIRES: Client.PromisesAll.
func (c *Connection) TakeUnrefreshed() bool { return c.producers.takeUnrefreshed() }

// SetResolvedUpTo declares that each publish of an MQTT client up to the given sequence number is stored already, or
// will never be repeated. The queues remember sequence numbers to recognize retries, and may now forget these.
func (c *Connection) SetResolvedUpTo(sequence uint64) { c.producers.setResolvedUpTo(sequence) }

// Hold adds n bytes to the memory that the client holds with unfinished requests; n may be negative. The sum must
// return to 0. If all clients hold too much, the service closes some connections. Safe from any goroutine.
func (c *Connection) Hold(n int) { c.holding.add(n) }

// BlockState returns how an alarm affects the client now. Safe from any goroutine.
func (c *Connection) BlockState() BlockState { return c.alarm.blockState() }

// ReadDuringAlarms says whether the reader goes on while an alarm blocks publishers. The protocol itself must
// then stop the client's publishes after Peer.AppendBlocked.
func (c *Connection) ReadDuringAlarms(goesOn bool) { c.alarm.readDuringAlarms(goesOn) }

// Send queues output for the client. Safe from any goroutine.
func (c *Connection) Send(encode Encode) { c.outbox.Send(encode) }

// SendHeartbeat queues a heartbeat unless something else is about to be written. Safe from any goroutine.
func (c *Connection) SendHeartbeat() { c.outbox.SendIfIdle(c.peer.AppendHeartbeat) }

// SendInOrder is like Send, but the writer calls encode, after it has appended all earlier deliveries. So encode
// may use what the Sink's AppendDelivery uses, and may call this package. The size gives the bytes that encode
// keeps in memory; they count as unread output. Safe from any goroutine.
func (c *Connection) SendInOrder(size int, encode Encode) { c.outbox.SendInOrder(size, encode) }

// Resume makes the writer retry the deliveries that it has held back because Puller.HasRoom returned false. Safe from
// any goroutine.
func (c *Connection) Resume() { c.outbox.RetryHeldBack() }
