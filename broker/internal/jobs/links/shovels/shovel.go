package shovels

import (
	"context"
	"errors"
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Plan returns a link for each parameter whose component is "shovel".
func Plan(s *topology.State) (specs []link.Spec) {
	for _, p := range s.Parameters().All() {
		if p.Component != parameters.ShovelComponent {
			continue
		}
		// Only an administrator may use URIs that name files. The argument true accepts them here. Dial checks the
		// rights of the shovel's owner at each attempt, since those rights may change.
		parsed, problem := parseShovel(p.Value, true)
		parsed.revision = s.Parameters().Revision(p)
		specs = append(specs, parsed.spec(p, problem))
	}
	return specs
}

func (s *shovel) spec(p parameters.Parameter, problem string) link.Spec {
	spec := link.Spec{
		ID:    linkstate.LinkID{Vhost: p.Vhost, Kind: apitypes.LinkShovel, Name: p.Name},
		Owner: p.Owner, Settings: p.Value, ReconnectDelay: s.reconnectDelay, Problem: problem,
		Describe: apitypes.Link{Static: s.static, Source: s.from.describe(), Destination: s.to.describe()},
		Finite:   s.deleteAfter != deleteNever || s.lifetime > 0,
		Run:      s.run,
		CleanUp:  forgetPosition,
	}
	if s.static {
		spec.CleanUp = forgetStaticPosition
	}
	if problem == "" && s.from.exchange != nil {
		spec.HasOwnQueue = true
		spec.CleanUp = s.from.cleanUpOwnQueue // Such a shovel has no position.
	}
	return spec
}

func (e *shovelEnd) describe() apitypes.LinkEnd {
	d := apitypes.LinkEnd{Protocol: e.protocol, Queue: e.queue, Exchange: link.OrEmpty(e.exchange), RoutingKey: link.OrEmpty(e.key), Address: e.address}
	if e.isDefaultExchange() {
		d.Exchange = defaultExchange // Without a name, each message would seem to keep its own exchange.
	}
	if len(e.uris) > 0 {
		d.URI = pumps.RedactURI(e.uris[0])
	}
	return d
}

// shovelRun is the state that the attempts of a shovel share. One attempt runs at a time.
type shovelRun struct {
	*shovel
	// left is the number of messages after which the shovel deletes itself. It may also be
	// deleteNever, or deleteQueueLength while the queue's messages have not been counted yet.
	left        int
	began       time.Time
	movesUserID bool     // an AMQP 1.0 destination refuses other users' user_id, so that id goes into a header
	position    position // in a stream, as the last attempt has left it
	hasClaimed  bool     // see generatedQueues.Claims

	atSource, atDestination declaredQueues
}

// run makes one attempt. The count for src-delete-after and the shovel's age are kept across a reconnect, but lost
// on a restart: a.Kept carries them from one attempt to the next.
func (s *shovel) run(ctx context.Context, a *link.Attempt) error {
	if *a.Kept == nil {
		*a.Kept = &shovelRun{shovel: s, left: s.deleteAfter, began: time.Now(), atSource: declaredQueues{}, atDestination: declaredQueues{}}
	}
	run := (*a.Kept).(*shovelRun)
	if s.lifetime == 0 {
		return run.attempt(ctx, a)
	}
	ctx, cancel := context.WithDeadline(ctx, run.began.Add(s.lifetime))
	defer cancel()
	err := run.attempt(ctx, a)
	if time.Since(run.began) < s.lifetime {
		return err
	}
	return nil // The shovel's lifetime is over, so it has finished, whatever the attempt has returned.
}

// attempt connects the destination first, so that a shovel whose destination is down does not touch
// its source.
func (s *shovelRun) attempt(ctx context.Context, a *link.Attempt) error {
	if s.left == 0 {
		return nil
	}
	p := &pumps.Pump{ConsumerTag: s.consumerName, ConsumerArguments: s.consumerArgs, Prefetch: s.prefetch, AckMode: s.ackMode}
	to, err := s.openDestination(ctx, a, p)
	if err != nil {
		return pumps.AtDestination(err)
	}
	defer func() { to.Disconnect() }() // Redial, below, may replace "to".
	// A queue that others have declared may have a delivery limit, which failed attempts could use up. If it has one, a
	// Cautious pump takes only one message until the destination has stored one.
	p.Cautious = !s.from.isSubscription()
	// If the definition names no destination queue or exchange, each message keeps its own exchange.
	p.OneExchange = s.to.queue != "" || s.to.exchange != nil
	// Redial lets the pump reconnect a lost destination while the source stays connected.
	if s.reconnectDelay > 0 {
		p.ReconnectDelay, p.Redial = s.reconnectDelay, func(ctx context.Context) (pumps.Destination, error) {
			next, err := s.openDestination(ctx, a, p)
			if err == nil {
				to = next
			}
			return next, err
		}
	}
	if s.from.exchange == nil && s.from.isSubscription() {
		expectTemporaryQueue(p)
	}
	from, closeSource, err := s.openSource(ctx, a, p)
	if err != nil {
		return pumps.AtSource(err)
	}
	defer closeSource()
	if s.left == 0 { // openSource has counted the messages for deleteQueueLength, and found none.
		return nil
	}
	p.Limit = max(s.left, 0) // deleteNever is negative, and the limit 0 means none.
	p.Rewrite = s.rewriter(a)
	transfer := func() error { return p.Transfer(ctx, a, from, to) }
	if b := s.newBookmark(a, from, p.From); b != nil { // The source may be a stream: see position.go.
		p.Cursor = b.cursor
		err = b.keepDuring(ctx, transfer)
	} else {
		err = transfer()
	}
	if s.left > 0 {
		s.left -= p.Acked
	}
	return err
}

func (s *shovelRun) openDestination(ctx context.Context, a *link.Attempt, p *pumps.Pump) (to pumps.Destination, err error) {
	if s.to.protocol == protocol10 {
		return s.openSender(ctx, a)
	}
	if p.To, err = pumps.Dial(ctx, a, s.to.uris); err != nil {
		return nil, err
	}
	a.Update(func(l *apitypes.Link) { l.Destination.URI = p.To.URI })
	if _, err := s.atDestination.declare(p.To, s.to.declarations); err != nil {
		p.To.Close()
		return nil, err
	}
	if s.to.queue != "" {
		// The pump calls Redeclare if it later finds the queue missing.
		p.Redeclare = func() error {
			_, declared, err := s.to.ensureQueue(a, p.To)
			a.Update(func(l *apitypes.Link) { l.Destination.Declared = l.Destination.Declared || declared })
			return err
		}
		err = p.Redeclare()
	} else if exchange := link.OrEmpty(s.to.exchange); exchange != "" && len(s.from.declarations) == 0 {
		// A source with declarations skips this check, because they are sent later and may declare the exchange.
		err = p.To.RequireExchange(exchange)
	}
	if err == nil {
		to, err = p.OpenDestination(a)
	}
	if err != nil {
		p.To.Close()
	}
	return to, err
}

// ensureQueue returns the number of ready messages in the end's queue. It declares a missing queue as durable,
// unless the definition says that others declare it ("predeclared"). An existing queue keeps its own arguments.
func (e *shovelEnd) ensureQueue(a *link.Attempt, at *pumps.End) (messages int, declared bool, err error) {
	q, err := at.Channel.QueueDeclarePassive(e.queue, true, false, false, false, nil)
	// The refusal NotFound closes the channel. ReopenAfter then opens a new one, and returns that refusal.
	mustDeclare := !e.predeclared && at.ReopenAfter(err, amqp091.NotFound) != nil
	if mustDeclare {
		q, err = at.Channel.QueueDeclare(e.queue, true, false, false, false, e.queueArgs)
		declared = err == nil
		if declared {
			a.Config.Logger.Info("a shovel has declared a missing queue",
				"vhost", a.ID.Vhost, "name", a.ID.Name, "queue", e.queue, "at", at.URI)
		}
	}
	return q.Messages, declared, at.Explain(err)
}

func (s *shovelRun) openSource(ctx context.Context, a *link.Attempt, p *pumps.Pump) (from pumps.Source, closeEnd func(), err error) {
	if s.from.protocol == protocol10 {
		return s.openReceiver(ctx, a, p)
	}
	if p.From, err = pumps.Dial(ctx, a, s.from.uris); err != nil {
		return nil, nil, err
	}
	a.Update(func(l *apitypes.Link) { l.Source.URI = p.From.URI })
	if err = s.declareSource(ctx, a, p); err == nil {
		from, err = p.OpenSource(a)
	}
	if err != nil {
		p.From.Close()
	}
	return from, p.From.Close, err
}

// openSender connects a destination of AMQP 1.0.
func (s *shovelRun) openSender(ctx context.Context, a *link.Attempt) (to pumps.Destination, err error) {
	end, err := pumps.Dial10(ctx, a, s.to.uris, map[string]any{entry.LinkProperty: true})
	if err != nil {
		return nil, err
	}
	a.Update(func(l *apitypes.Link) { l.Destination.URI = end.URI })
	options := pumps.SenderOptions{Address: s.to.address, AckMode: s.ackMode, Change: s.rewriter10(a), MovesUserID: &s.movesUserID}
	if to, err = end.OpenSender(ctx, options); err != nil {
		end.Disconnect()
	}
	return to, err
}

// openReceiver connects a source of AMQP 1.0.
func (s *shovel) openReceiver(ctx context.Context, a *link.Attempt, p *pumps.Pump) (from pumps.Source, closeEnd func(), err error) {
	end, err := pumps.Dial10(ctx, a, s.from.uris, nil)
	if err != nil {
		return nil, nil, err
	}
	a.Update(func(l *apitypes.Link) { l.Source.URI = end.URI })
	return end.Receiver(s.from.address, p), end.Disconnect, nil
}

// declareSource sets the pump's queue, and counts the queue's messages if the shovel needs the number.
func (s *shovelRun) declareSource(ctx context.Context, a *link.Attempt, p *pumps.Pump) (err error) {
	lastDeclared, err := s.atSource.declare(p.From, s.from.declarations)
	if err != nil {
		return err
	}
	if s.from.exchange == nil && s.from.queue == "" {
		p.Queue = lastDeclared
		a.Update(func(l *apitypes.Link) { l.Source.Queue = lastDeclared })
		return nil
	}
	length, declared := 0, false
	if s.from.exchange == nil {
		p.Queue = s.from.queue
		if s.awaitsStream(a, p.From) {
			length, err = requireStream(p.From, p.Queue)
		} else {
			length, declared, err = s.from.ensureQueue(a, p.From)
		}
		a.Update(func(l *apitypes.Link) { l.Source.Declared = l.Source.Declared || declared })
	} else {
		p.Queue, err = s.bindOwnQueue(ctx, a, p.From)
		err = p.From.Explain(err)
		// Before each batch, the pump checks that the shovel's owner may still read a local exchange.
		p.Check = func() error { return pumps.AtSource(p.From.CheckRead(topology.ExchangeKind, *s.from.exchange)) }
	}
	if err == nil && s.deleteAfter == deleteQueueLength {
		// The shovel must pass as many messages as the queue has. After a reconnect, either count may be too low.
		// length lacks the last attempt's messages that the source has not requeued yet. s.left lacks the messages
		// whose acks were lost, and which come again.
		s.left = max(s.left, length)
	}
	return err
}

// awaitsStream reports whether the source is a stream that the shovel must not declare. Without src-queue-args
// it would declare a queue, and the stream's owner could then no longer declare the stream.
func (s *shovelRun) awaitsStream(a *link.Attempt, from *pumps.End) bool {
	if len(s.from.queueArgs) > 0 {
		return false
	}
	return s.consumerArgs[pumps.StreamOffset] != nil || s.lastPosition(a).Stream == s.streamAt(from)
}

// requireStream returns the number of messages in a stream, and fails if the stream is missing.
func requireStream(at *pumps.End, name string) (messages int, err error) {
	q, err := at.Channel.QueueDeclarePassive(name, true, false, false, false, nil)
	if refusal, is := errors.AsType[*amqp091.Error](err); is && refusal.Code == amqp091.NotFound {
		return 0, fmt.Errorf("%w: the shovel waits until its stream is declared", at.Explain(err))
	}
	return q.Messages, at.Explain(err)
}

// rewriter returns the function that sets each message's destination and applies the shovel's
// dest-* settings.
func (s *shovel) rewriter(a *link.Attempt) func(*amqp091.Delivery, *pumps.Outgoing) bool {
	if s.to.protocol == protocol10 {
		return nil // rewriter10 changes the messages for such a destination.
	}
	hop := s.hop(a)
	isSubscription := s.from.isSubscription()
	return func(_ *amqp091.Delivery, out *pumps.Outgoing) bool {
		if s.to.queue != "" {
			out.ToQueue(s.to.queue)
		} else {
			if s.to.exchange != nil {
				out.Exchange = *s.to.exchange
			}
			if s.to.key != nil {
				out.Key = *s.to.key
			}
		}
		// Mandatory makes a message wait until a destination queue takes it, because a message from a lasting queue
		// must not be lost. If the shovel only listens to an exchange, it is normal that nobody wants a message.
		out.Mandatory = !isSubscription
		for _, overwrite := range s.overwrites {
			overwrite(&out.Publishing)
		}
		if s.addForwardHeaders {
			earlier, _ := out.Headers["x-shovelled"].([]any)
			out.SetHeader("x-shovelled", append([]any{hop}, earlier...))
		}
		if s.addTimestamp {
			out.SetHeader("x-shovelled-timestamp", time.Now().Unix())
		}
		return true // The result false would drop the message.
	}
}

// hop returns this shovel's entry for the header x-shovelled.
func (s *shovel) hop(a *link.Attempt) amqp091.Table {
	cluster, _ := a.Config.Cluster()
	hop := amqp091.Table{"shovelled-by": cluster, "shovel-type": "dynamic", "shovel-name": a.ID.Name, "shovel-vhost": a.ID.Vhost}
	// This call only reads the link's status, which has the URIs that the attempt has connected to.
	a.Update(func(l *apitypes.Link) { hop["src-uri"], hop["dest-uri"] = l.Source.URI, l.Destination.URI })
	if s.static {
		hop["shovel-type"] = "static"
		delete(hop, "shovel-vhost")
		return hop
	}
	for side, e := range map[string]*shovelEnd{"src": &s.from, "dest": &s.to} {
		if e.queue != "" {
			hop[side+"-queue"] = e.queue
		}
		if e.address != "" {
			hop[side+"-address"] = e.address
		}
		if e.exchange != nil {
			hop[side+"-exchange"] = *e.exchange
		}
		if e.key != nil {
			hop[side+"-exchange-key"] = *e.key
		}
	}
	return hop
}
