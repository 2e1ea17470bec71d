package backbone

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
)

// askNATS sends the request through the external NATS servers, which deliver it to one broker.
func askNATS(ctx context.Context, c Config, request []byte) ([]byte, error) {
	hosts, _ := c.natsHosts() // The URLs were validated.
	nc, err := nats.Connect(c.NATS, append(c.remoteTLS(), nats.Name("mirrormq "+c.Name+" asks to join"), nats.Timeout(reachTime), nats.NoReconnect())...)
	if err != nil {
		if errors.Is(err, nats.ErrAuthorization) || errors.Is(err, nats.ErrAuthExpired) {
			err = refusal{err}
		} else if !errors.Is(err, nats.ErrNoServers) { // ErrNoServers is not permanent: NATS may start later.
			err = markPermanent(ctx, err)
		}
		return nil, fmt.Errorf("NATS at %s: %w", hosts, err)
	}
	defer nc.Close()
	inbox := askSubject(c.Cluster) + "." + rand.Text()
	sub, err := nc.SubscribeSync(inbox)
	if err == nil {
		err = nc.PublishRequest(askSubject(c.Cluster), inbox, request)
	}
	if err != nil {
		return nil, err
	}
	answer, err := awaitAnswer(ctx, func(ctx context.Context) ([]byte, error) {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			return nil, err
		}
		return m.Data, nil
	})
	if errors.Is(err, nats.ErrNoResponders) {
		err = errors.New("no broker there accepts join requests: the release is too old, or no broker is ready yet")
	}
	if err != nil {
		return nil, fmt.Errorf("through NATS at %s: %w", hosts, err)
	}
	return answer, nil
}
