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
	hosts, _ := c.natsHosts() // The URLs were validated.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	failed := func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if errors.Is(err, nats.ErrPermissionViolation) {
			cancel(refusal{fmt.Errorf("%s: %w", deniedSubjects, err)})
		}
	}
	nc, err := nats.Connect(c.NATS, append(c.remoteTLS(),
		nats.Name("mirrormq "+c.Name+" asks to join"), nats.Timeout(reachTime), nats.NoReconnect(), nats.ErrorHandler(failed))...)
	if err != nil {
		if errors.Is(err, nats.ErrAuthorization) || errors.Is(err, nats.ErrAuthExpired) {
			err = refusal{err}
		} else if !errors.Is(err, nats.ErrNoServers) { // ErrNoServers is not permanent: NATS may start later.
			err = markPermanent(ctx, err)
		}
		return nil, fmt.Errorf("NATS at %s: %w", hosts, err)
	}
	defer nc.Close()
	answer, err := askPastOutsiders(ctx, &c, nc, request)
	switch {
	case err == nil:
		return answer, nil
	case errors.Is(context.Cause(ctx), nats.ErrPermissionViolation):
		err = context.Cause(ctx)
	case errors.Is(err, nats.ErrNoResponders):
		err = errors.New("no broker there accepts join requests: the release is too old, or no broker is ready yet")
	}
	return nil, fmt.Errorf("through NATS at %s: %w", hosts, err)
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
