package pumps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/base"
)

// sessionEndTimeout is how long a receiver waits for the answer to the end of its session. A busy
// RabbitMQ 3 sometimes sends none. The shovel then finishes in its next attempt.
const sessionEndTimeout = 5 * time.Second

// end10 is a shovel's AMQP 1.0 connection. Calls on the connection don't use the attempt's context.
// As with the type End, closing the socket ends those calls.
type end10 struct {
	attempt    *link.Attempt
	conn       *amqp10.Conn
	session    *amqp10.Session
	URI        string // without secrets
	user       string // "" if the URI names none
	socket     *socket
	stop       func() bool // cancels socket.closeAfter
	goroutines sync.WaitGroup

	broken chan struct{}
	breaks sync.Once
	err    error // set before broken is closed
}

// Dial10 connects to one of the URIs. The caller must call disconnect.
func Dial10(ctx context.Context, a *link.Attempt, uris []string, properties map[string]any) (*end10, error) {
	return dialAny(ctx, uris, func(ctx context.Context, e *endpoint) (*end10, error) {
		options, err := e.options10(a.ConnectionName())
		if err != nil {
			return nil, err
		}
		options.Properties = properties
		end := &end10{attempt: a, URI: e.redacted, broken: make(chan struct{})}
		if e.hasLogin {
			end.user = e.user
		}
		end.socket, err = connect(ctx, a, e, func(s *socket) (err error) {
			if end.conn, err = amqp10.NewConn(ctx, s, options); err != nil {
				return fmt.Errorf("the broker refused the login, or does not speak AMQP 1.0: %w", explain10(err))
			}
			end.session, err = end.conn.NewSession(ctx, nil)
			return explain10(err)
		})
		if err != nil {
			return nil, err
		}
		end.stop = end.socket.closeAfter(ctx)
		end.goroutines.Go(func() {
			<-end.conn.Done()
			_ = end.fail(cmp.Or(end.conn.Err(), ErrConnectionLost))
		})
		return end, nil
	})
}

// options10 interprets the query options hostname and sasl. By default the vhost is sent as the host
// name, because RabbitMQ reads the vhost from that field.
func (e *endpoint) options10(name string) (*amqp10.ConnOptions, error) {
	options := &amqp10.ConnOptions{ContainerID: name, HostName: e.host, IdleTimeout: 3 * e.heartbeat}
	if e.Vhost != "" {
		options.HostName = "vhost:" + e.Vhost
	}
	options.HostName = cmp.Or(e.query.Get("hostname"), options.HostName)
	switch sasl := e.query.Get("sasl"); {
	case sasl == "plain", sasl == "" && e.hasLogin:
		options.SASLType = amqp10.SASLTypePlain(e.user, e.password)
	case sasl == "anon", sasl == "":
		options.SASLType = amqp10.SASLTypeAnonymous()
	case sasl == "external":
		options.SASLType = amqp10.SASLTypeExternal("")
	case sasl != "none":
		return nil, errors.New("sasl must be plain, anon, external or none")
	}
	return options, nil
}

// explain10 shortens an error of go-amqp, as explain does for amqp091-go.
func explain10(err error) error {
	var refusal *amqp10.Error
	var lost *amqp10.ConnError
	switch {
	case errors.As(err, &refusal) && refusal != nil:
		return errorOfRefusal(fmt.Sprintf("%s: %s", refusal.Condition, refusal.Description))
	case errors.As(err, &lost):
		return ErrConnectionLost
	}
	return explain(err)
}

// fail records the end's first error, and returns that error. It returns nil for nil.
func (e *end10) fail(err error) error {
	if err == nil {
		return nil
	}
	e.breaks.Do(func() {
		e.err = fmt.Errorf("%s: %w", e.URI, explain10(err))
		close(e.broken)
	})
	return e.err
}

func (e *end10) failed() <-chan struct{} { return e.broken }

func (e *end10) Failure() error {
	if base.IsClosed(e.broken) {
		return e.err
	}
	return nil
}

// start runs f on a goroutine of the end. A panic fails the end.
func (e *end10) start(f func()) {
	e.goroutines.Go(func() { _ = e.fail(link.Guard(e.attempt.Config.Logger, func() error { f(); return nil })) })
}

func (e *end10) abort() { e.socket.Close() }

func (e *end10) Disconnect() {
	e.stop()
	_ = e.socket.within(closeTimeout, e.conn.Close) // The connection may have failed already.
	e.socket.Close()
	e.goroutines.Wait()
}

// receiver is a pump's source in AMQP 1.0. Its AMQP link stays open when a consumer of the pump ends.
// The receiver issues credit explicitly, so that the broker sends no more than the pump's limit.
type receiver struct {
	*end10
	address   string
	link      *amqp10.Receiver // nil before the first consumer
	pump      *Pump
	pause     context.CancelFunc // ends the current consumer; nil while there is none
	credit    credit
	allowed   int    // messages that the broker may have sent or may send, and that are not acked
	lastTag   uint64 // owned by the consumer's goroutine
	unsettled struct {
		sync.Mutex
		byTag map[uint64]*amqp10.Message
	}
	oldestTag    uint64 // all lower tags are acked
	restOfCredit int    // the credit that the end of a trial adds
}

// Receiver returns a source. It attaches its link when the pump begins, and so after the pump has got its cursor.
func (e *end10) Receiver(address string, p *Pump) *receiver {
	r := &receiver{end10: e, address: address, pump: p}
	r.unsettled.byTag = map[uint64]*amqp10.Message{}
	return r
}

func (r *receiver) attach() (err error) {
	options := &amqp10.ReceiverOptions{
		Name: r.pump.ConsumerTag, Credit: -1, SourceDurability: amqp10.DurabilityUnsettledState,
		RequestedSenderSettleMode: amqp10.SenderSettleModeUnsettled.Ptr(),
	}
	cursor := r.pump.Cursor
	if cursor != nil {
		options.Filters = filtersFrom(cursor.Start)
	}
	if r.link, err = r.session.NewReceiver(context.Background(), r.address, options); err != nil {
		return r.fail(err)
	}
	r.credit.issue = r.link.IssueCredit
	switch {
	case cursor == nil:
	case takesOffset(r.link):
		cursor.recognize()
	case cursor.Start != nil:
		return ErrNoStream
	}
	return nil
}

func (r *receiver) consume(prefetch int, trial bool) (<-chan *message, error) {
	if r.link == nil {
		if err := r.attach(); err != nil {
			return nil, err
		}
	}
	r.unsettled.Lock()
	kept := len(r.unsettled.byTag)
	r.unsettled.Unlock()
	r.restOfCredit = 0
	if trial {
		r.restOfCredit = prefetch - 1
	}
	if err := r.giveCredit(prefetch - r.restOfCredit + kept - r.allowed); err != nil {
		return nil, err
	}
	ctx, pause := context.WithCancel(context.Background())
	r.pause = pause
	messages := make(chan *message, prefetch)
	r.start(func() {
		defer close(messages)
		// Messages beyond the limit stay unsettled, so the broker requeues them.
		for r.pump.Limit == 0 || r.lastTag < uint64(r.pump.Limit) {
			received, err := r.link.Receive(ctx, nil)
			if err == nil {
				err = r.credit.use()
			}
			if err != nil {
				if ctx.Err() == nil {
					_ = r.fail(err)
				}
				return
			}
			select {
			case messages <- r.admit(received):
			case <-r.broken: // The send above blocks only if the broker ignores its credit.
				return
			}
		}
		<-ctx.Done()
	})
	return messages, nil
}

func (r *receiver) admit(received *amqp10.Message) *message {
	r.lastTag++
	r.unsettled.Lock()
	r.unsettled.byTag[r.lastTag] = received
	r.unsettled.Unlock()
	m := guardMessage(r.attempt, r.lastTag, func() *message {
		d, err := deliveryWithOffset(received)
		d.DeliveryTag = r.lastTag
		r.pump.Cursor.delivered(&d) // A message that is set aside must hold the position back.
		if err != nil {
			return &message{tag: r.lastTag, unfit: "a message of AMQP 1.0 can't be converted: " + err.Error()}
		}
		return r.pump.admit(&d, new(once))
	})
	m.original = received
	if received.Header != nil {
		m.returns = int64(received.Header.DeliveryCount)
	}
	r.socket.hold(m.size)
	return m
}

func (r *receiver) giveCredit(n int) error {
	if n <= 0 {
		return nil
	}
	r.allowed += n
	return r.fail(r.credit.add(n))
}

func (r *receiver) cancel() {
	if r.pause != nil {
		r.pause()
		r.pause = nil
	}
}

func (r *receiver) cancelled() error   { return r.fail(errors.New("the broker detached the link")) }
func (r *receiver) check() error       { return nil }
func (r *receiver) exactlyOnce() *once { return nil }
func (r *receiver) release(m *message) { m.releaseAt(r.socket) }
func (r *receiver) isFull() bool       { return r.socket.isFull() }

func (r *receiver) ack(acks []ack) error {
	r.pump.Cursor.acked(acks)
	var accepted []*amqp10.Message
	r.unsettled.Lock()
	for _, a := range acks {
		first := a.tag
		if a.multiple {
			first, r.oldestTag = r.oldestTag, a.tag+1
		}
		for tag := first; tag <= a.tag; tag++ {
			if m := r.unsettled.byTag[tag]; m != nil {
				accepted = append(accepted, m)
				delete(r.unsettled.byTag, tag)
			}
		}
	}
	r.unsettled.Unlock()
	for _, m := range accepted {
		if err := r.link.AcceptMessage(context.Background(), m); err != nil {
			return r.fail(err)
		}
	}
	r.allowed -= len(accepted)
	if r.pause == nil {
		return nil
	}
	return r.giveCredit(len(accepted))
}

// close ends the session. The broker answers after it has processed the dispositions.
func (r *receiver) close(finished bool) error {
	r.cancel()
	if err := r.Failure(); err != nil {
		return err
	}
	return r.fail(r.socket.within(min(sourceCloseTimeout(finished), sessionEndTimeout), func() error { return r.session.Close(context.Background()) }))
}

// sender is a pump's destination in AMQP 1.0. Only the outcome "accepted" counts as a confirm.
type sender struct {
	*end10
	link     *amqp10.Sender
	change   func(*amqp10.Message)
	awaiting chan outcome // nil if the pump needs no confirms
	// movesUserID works like publisher.movesUserID. A refusal ends the whole session, so the flag must
	// outlast the sender.
	movesUserID       *bool
	sentForeignUserID bool
}

// outcome is a message that waits for the broker's disposition.
type outcome struct {
	receipt amqp10.SendReceipt
	answer  *answer
}

// SenderOptions describes a destination that speaks AMQP 1.0.
type SenderOptions struct {
	Address     string
	AckMode     AckMode
	Change      func(*amqp10.Message) // runs before each message is sent
	MovesUserID *bool                 // outlasts the sender: see sender.movesUserID
}

// OpenSender attaches the link to which a pump publishes.
func (e *end10) OpenSender(ctx context.Context, o SenderOptions) (*sender, error) {
	confirms := o.AckMode == OnConfirm
	mode := amqp10.SenderSettleModeSettled
	if confirms {
		mode = amqp10.SenderSettleModeUnsettled
	}
	options := &amqp10.SenderOptions{SettlementMode: &mode, TargetDurability: amqp10.DurabilityUnsettledState}
	link, err := e.session.NewSender(ctx, o.Address, options)
	if err != nil {
		return nil, e.fail(err)
	}
	s := &sender{end10: e, link: link, change: o.Change, movesUserID: o.MovesUserID}
	if confirms {
		s.awaiting = make(chan outcome, maxWindow)
		e.start(s.awaitOutcomes)
	}
	return s, nil
}

func (s *sender) awaitOutcomes() {
	for {
		select {
		case o := <-s.awaiting:
			state, err := o.receipt.Wait(context.Background())
			if s.fail(err) != nil {
				return
			}
			_, o.answer.acked = state.(*amqp10.StateAccepted)
			close(o.answer.done)
		case <-s.broken:
			return
		}
	}
}

func (s *sender) publish(messages []*message) error {
	for _, m := range messages {
		if m.dropped {
			continue
		}
		sent, err := message10Of(m)
		if err != nil {
			return s.fail(fmt.Errorf("a message can't be converted to AMQP 1.0: %w", err))
		}
		s.sentForeignUserID = s.sentForeignUserID || s.mayRefuse(m)
		s.change(sent)
		s.moveUserID(sent)
		if s.awaiting == nil {
			if err := s.link.Send(context.Background(), sent, nil); err != nil {
				return s.fail(err)
			}
			m.confirm = confirmed
			continue
		}
		receipt, err := s.link.SendWithReceipt(context.Background(), sent, nil)
		if err != nil {
			return s.fail(err)
		}
		a := &answer{done: make(chan struct{})}
		m.confirm = a
		s.awaiting <- outcome{receipt, a}
	}
	return nil
}

// moveUserID moves another user's name to an application property, if the destination would refuse it.
func (s *sender) moveUserID(m *amqp10.Message) {
	if user := string(m.Properties.UserID); user != "" && user != s.user && (*s.movesUserID || s.awaiting == nil) {
		if m.ApplicationProperties == nil {
			m.ApplicationProperties = map[string]any{}
		}
		m.ApplicationProperties["x-original-user-id"], m.Properties.UserID = validText(user), nil
	}
}

func (s *sender) mayRefuse(m *message) bool {
	return !s.sentForeignUserID && m.out.UserId != "" && m.out.UserId != s.user
}

func (s *sender) Disconnect() {
	if errors.Is(s.Failure(), errWrongUserID) {
		*s.movesUserID = true
	}
	s.end10.Disconnect()
}

func (s *sender) unfit(*message) string                  { return "" }
func (s *sender) refusal() *amqp091.Error                { return nil }
func (s *sender) reopen() (bool, error)                  { return false, s.Failure() }
func (s *sender) hasReturns() bool                       { return false }
func (s *sender) takeReturns([]*message) (string, error) { return "", nil }
