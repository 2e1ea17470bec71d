package upgrade

import (
	"context"
	"reflect"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// sectioned is a queue or a stream in the vhost / with messages of AMQP 1.0.
type sectioned struct {
	Name   string `json:"name"`
	Stream bool   `json:"stream,omitempty"`
	// Messages holds each message as its sender has encoded it.
	Messages [][]byte `json:"messages"`
}

// sectionedMessages returns messages with all sections, and with each kind of body.
func sectionedMessages() []*azure.Message {
	at := time.Date(2024, 2, 29, 23, 59, 59, 123e6, time.UTC)
	return []*azure.Message{
		{
			Header:      &azure.MessageHeader{Durable: true, Priority: 7},
			Annotations: azure.Annotations{"x-opt-own": "annotation", "x-opt-list": []any{int32(1), "two"}},
			Properties: &azure.MessageProperties{
				MessageID: azure.UUID{1, 2, 3}, CorrelationID: uint64(17), UserID: []byte("guest"), Subject: new("subject"),
				ReplyTo: new("/queues/answers"), ContentType: new("text/plain"), ContentEncoding: new("identity"), CreationTime: &at,
				GroupID: new("group"), GroupSequence: new(uint32(3)), ReplyToGroupID: new("other group"),
			},
			ApplicationProperties: map[string]any{
				"ulong": uint64(1 << 63), "byte": int8(-8), "uuid": azure.UUID{4, 5}, "time": at, "binary": []byte{0, 255}, "text": "äöü", "null": nil,
			},
			Data:   [][]byte{[]byte("first part"), []byte("second part")},
			Footer: azure.Annotations{"x-opt-sum": uint32(99)},
		},
		{Header: &azure.MessageHeader{Durable: true, Priority: 4}, Value: map[string]any{"list": []any{true, 2.5}}},
		{Header: &azure.MessageHeader{Priority: 4}, Sequence: [][]any{{"a", int64(1)}, {"b"}}},
	}
}

// withSession runs f in a session of AMQP 1.0. Its end requeues the messages that f has received.
func withSession(t *testing.T, address string, f func(context.Context, *azure.Session)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	conn, err := azure.Dial(ctx, "amqp://"+address, &azure.ConnOptions{SASLType: azure.SASLTypePlain("guest", "guest")})
	must(t, err)
	defer conn.Close()
	session, err := conn.NewSession(ctx, nil)
	must(t, err)
	f(ctx, session)
	must(t, session.Close(ctx))
}

// sections sends messages of AMQP 1.0 to a stream and two queues. A consumer annotates the first message of
// each queue, and one queue then moves to another group.
func (w *writer) sections(life string) {
	for _, kind := range []string{"classic", "quorum", "stream"} {
		s := sectioned{Name: life + ".sections." + kind, Stream: kind == "stream"}
		_, err := w.channel("/").QueueDeclare(s.Name, true, false, false, false, arguments{"x-queue-type": kind}.table())
		must(w.t, err)
		withSession(w.t, w.channelAddress(), func(ctx context.Context, session *azure.Session) {
			sender, err := session.NewSender(ctx, "/queues/"+s.Name, nil)
			must(w.t, err)
			for i, m := range sectionedMessages() {
				must(w.t, sender.Send(ctx, m, nil))
				if i == 0 && !s.Stream {
					m.Annotations["x-opt-why"] = "busy"
					annotate(ctx, w.t, session, s.Name, azure.Annotations{"x-opt-why": "busy"})
				}
				encoded, err := m.MarshalBinary()
				must(w.t, err)
				s.Messages = append(s.Messages, encoded)
			}
		})
		if kind == "classic" {
			w.move(&queue{name: s.Name})
		}
		w.manifest.Sectioned = append(w.manifest.Sectioned, s)
	}
}

// annotate returns a queue's only message with annotations. The broker doesn't answer that, so annotate takes
// the message a second time.
func annotate(ctx context.Context, t *testing.T, session *azure.Session, queue string, annotations azure.Annotations) {
	t.Helper()
	receiver, err := session.NewReceiver(ctx, "/queues/"+queue, nil)
	must(t, err)
	m, err := receiver.Receive(ctx, nil)
	must(t, err)
	must(t, receiver.ModifyMessage(ctx, m, &azure.ModifyMessageOptions{Annotations: annotations}))
	_, err = receiver.Receive(ctx, nil)
	must(t, err)
	must(t, receiver.Close(ctx))
}

// compareSections reads the messages of AMQP 1.0 through every broker.
func (r *reader) compareSections() {
	r.t.Helper()
	for broker, address := range r.amqp {
		for _, s := range r.manifest.Sectioned {
			options := &azure.ReceiverOptions{Credit: int32(len(s.Messages))}
			if s.Stream {
				options.Filters = []azure.LinkFilter{azure.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first")}
			} else {
				awaitReady(r.t, r.channel(broker, "/"), s.Name, len(s.Messages))
			}
			withSession(r.t, address, func(ctx context.Context, session *azure.Session) {
				receiver, err := session.NewReceiver(ctx, "/queues/"+s.Name, options)
				must(r.t, err)
				for i, encoded := range s.Messages {
					want := new(azure.Message)
					must(r.t, want.UnmarshalBinary(encoded))
					got, err := receiver.Receive(ctx, nil)
					if err != nil {
						r.t.Fatalf(systemtest.BrokenPromise+"message %d of %s did not arrive: %v", i+1, s.Name, err)
					}
					if a, b := sectionsOf(got, want), sectionsOf(want, want); !reflect.DeepEqual(a, b) {
						r.t.Errorf("%s, read through broker %d: message %d has the sections\n%+v\nwant\n%+v", s.Name, broker+1, i+1, a, b)
					}
				}
			})
		}
	}
}

// sectionsOf returns the parts of m that a broker must not change. It leaves out the annotations that the
// sent message lacks, since a broker adds its own.
func sectionsOf(m, sent *azure.Message) []any {
	parts := []any{m.ApplicationProperties, m.Data, m.Value, m.Sequence, m.Footer}
	if m.Header != nil {
		parts = append(parts, m.Header.Durable, m.Header.Priority)
	}
	if m.Properties != nil {
		parts = append(parts, *m.Properties)
	}
	own := azure.Annotations{}
	for name := range sent.Annotations {
		own[name] = m.Annotations[name]
	}
	return append(parts, own)
}
