package backbone

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
)

// maxOutsiders is how many replies in a row may come from brokers with another secret. NATS gives each request to a
// random broker of any cluster. Even if only a tenth of them are the wanted cluster's, so many requests reach it.
const maxOutsiders = 128

// askNATS sends the request through the external NATS servers, which deliver it to one broker.
func askNATS(ctx context.Context, c Config, request []byte) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	failed := func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if errors.Is(err, nats.ErrPermissionViolation) {
			cancel(refusal{fmt.Errorf("%s: %w", deniedSubjects, err)})
		}
	}
	link, err := dialAnyServer(ctx, &c, "asks to join", nats.ErrorHandler(failed))
	if err != nil {
		return nil, err
	}
	defer link.close()
	answer, err := askPastOutsiders(ctx, &c, link.Conn, request)
	switch {
	case err == nil:
		return answer, nil
	case errors.Is(context.Cause(ctx), nats.ErrPermissionViolation):
		err = context.Cause(ctx)
	case errors.Is(err, nats.ErrNoResponders):
		err = errors.New("no broker there accepts join requests: the release is too old, or no broker is ready yet")
	}
	return nil, fmt.Errorf("through NATS at %s: %w", link.server.address(), err)
}

// AskNamesakes puts a request to all running brokers that have c.Name on c.NATS, and returns the answers that come
// within a second. It returns at once if there is no such broker. It needs no running backbone, and ignores errors.
func AskNamesakes(ctx context.Context, c Config, request []byte) (answers [][]byte) {
	c = c.withDefaults()
	link, err := dialAnyServer(ctx, &c, "looks for namesakes", nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		return nil
	}
	defer link.close()
	replies, err := link.SubscribeSync(askSubject(c.Cluster) + "." + rand.Text())
	if err != nil || c.publishProved(link.Conn, askByNameSubject(c.Cluster, c.Name), replies.Subject, request) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	for {
		m, err := replies.NextMsgWithContext(ctx)
		if err != nil {
			return answers
		}
		if len(m.Data) > 0 && m.Data[0] == answerFollows {
			answers = append(answers, m.Data[1:])
		}
	}
}

// dialAnyServer connects to a random one of the configured servers, so that a repeated request gets past a server that
// has lost its routes.
func dialAnyServer(ctx context.Context, c *Config, purpose string, options ...nats.Option) (*natsLink, error) {
	dialer := newNATSDialer(c)
	var problems []error
	for _, s := range resolve(ctx, dialer.urls) {
		link, err := dialer.dial(ctx, s, purpose, options...)
		switch {
		case err == nil:
			return link, nil
		case !errors.Is(err, errSilentServer):
			err = markPermanent(ctx, err)
		}
		problems = append(problems, fmt.Errorf("NATS at %s: %w", s.address(), err))
	}
	return nil, multiError{problems}
}

// askPastOutsiders repeats a request until it reaches a broker that accepts this one's secret. If it reaches none,
// one refusal makes the error permanent.
func askPastOutsiders(ctx context.Context, c *Config, nc *nats.Conn, request []byte) ([]byte, error) {
	subject := askSubject(c.Cluster)
	replies, err := nc.SubscribeSync(subject + "." + rand.Text())
	if err != nil {
		return nil, err
	}
	next := func(ctx context.Context) ([]byte, error) {
		m, err := replies.NextMsgWithContext(ctx)
		if err != nil {
			return nil, err
		}
		if c.isOutsidersReply(nc, m) {
			return nil, errOtherSecret
		}
		return m.Data, nil
	}
	failure := errOtherSecret
	for range maxOutsiders {
		if err := c.publishProved(nc, subject, replies.Subject, request); err != nil {
			return nil, err
		}
		answer, err := awaitAnswer(ctx, next)
		if !errors.Is(err, errOtherSecret) {
			return answer, err
		}
		if errors.Is(err, ErrRefused) {
			failure = err
		}
	}
	return nil, failure
}
