package backbone

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Question is a request for the brokers that are connected to this one.
type Question struct {
	Request []byte
	// To is for external NATS only. If it is set, the request goes to all brokers with these names, in any cluster.
	To []string
	// RepeatAfter is the silence after which the request is sent again. A broker that works on its answer
	// sends a sign of life twice a second.
	RepeatAfter time.Duration
	// Answered gets each answer, and returns true to end the question.
	Answered func(answer []byte) (isFinal bool)
}

// AskConnected puts a question to Config.Answer of all brokers that have a route to this one, whether or not
// they are its peers. So it reaches brokers whose addresses this one doesn't know, if they dial it. This
// broker may answer too. External NATS passes each request to one broker, which may be of any cluster, unless
// q.To is set.
//
// It returns nil after the final answer, and otherwise the cause of ctx's end. It must return before Close.
func (b *Backbone) AskConnected(ctx context.Context, q Question) error {
	for {
		// An error means that the NATS server is away, or restarts.
		if err := b.askThroughInbox(ctx, q); err == nil {
			return nil
		}
		if base.Sleep(ctx, askPause) != nil {
			return context.Cause(ctx)
		}
	}
}

func (b *Backbone) askThroughInbox(ctx context.Context, q Question) error {
	box, err := b.config.carrier().openInbox(b, askSubject(b.config.Cluster)+"."+rand.Text())
	if err != nil {
		return err
	}
	defer box.close()
	for isDue := true; ctx.Err() == nil; {
		if isDue {
			if err := q.send(box, b.config.Cluster); err != nil {
				return err
			}
		}
		brief, cancel := context.WithTimeout(ctx, q.RepeatAfter)
		reply, err := box.next(brief)
		isDue = brief.Err() != nil
		cancel()
		switch {
		case err != nil && !isDue:
			return err
		case len(reply) > 0 && reply[0] == answerFollows && q.Answered(reply[1:]):
			return nil
		}
	}
	return ctx.Err()
}

func (q Question) send(box inbox, cluster string) error {
	if len(q.To) == 0 {
		return box.request(askSubject(cluster), q.Request)
	}
	for _, name := range q.To {
		if err := box.request(askByNameSubject(cluster, name), q.Request); err != nil {
			return err
		}
	}
	return nil
}

// maxReplies bounds the replies that wait in an inbox. Each broker sends two for a request.
const maxReplies = 4 * maxBrokers

// inbox is an extra connection of the class Beats. It sends requests, and receives the replies of any
// number of brokers.
type inbox interface {
	request(subject string, request []byte) error
	// next waits for a reply, which may be empty.
	next(context.Context) ([]byte, error)
	close()
}

// natsInbox is the inbox for the embedded server and for external ones.
type natsInbox struct {
	config  *Config
	nc      *nats.Conn
	replies *nats.Subscription
}

func openNATSInbox(c *Config, url, subject string, options ...nats.Option) (inbox, error) {
	nc, err := nats.Connect(url, append(options, nats.Timeout(reachTime), nats.NoReconnect(), nats.SyncQueueLen(maxReplies))...)
	if err != nil {
		return nil, err
	}
	return newNATSInbox(c, nc, subject)
}

// newNATSInbox takes over a connection. It closes the connection after an error.
func newNATSInbox(c *Config, nc *nats.Conn, subject string) (inbox, error) {
	replies, err := nc.SubscribeSync(subject)
	if err != nil {
		nc.Close()
		return nil, err
	}
	return natsInbox{c, nc, replies}, nil
}

func (i natsInbox) request(subject string, request []byte) error {
	if i.config.NATS != "" {
		return i.config.publishProved(i.nc, subject, i.replies.Subject, request)
	}
	return i.nc.PublishRequest(subject, i.replies.Subject, request)
}

func (i natsInbox) next(ctx context.Context) ([]byte, error) {
	m, err := i.replies.NextMsgWithContext(ctx)
	if errors.Is(err, nats.ErrNoResponders) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return m.Data, nil
}

func (i natsInbox) close() { i.nc.Close() }
