package backbone

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// reachTime is the timeout for connecting and logging in to one address.
	reachTime = 1500 * time.Millisecond
	// askPause is the time between attempts.
	askPause = 300 * time.Millisecond
)

// ErrRefused is wrapped by errors of Ask that a retry would not fix: a wrong secret, a rejected
// certificate or a wrong cluster name.
var ErrRefused = errors.New("backbone: refused")

// ErrNoAnswer is wrapped by errors of AskOnce if a broker has accepted the login, but has not answered.
var ErrNoAnswer = errors.New("backbone: no answer")

// unanswered marks the error of a broker that was reached.
type unanswered struct{ error }

func (u unanswered) Unwrap() []error { return []error{ErrNoAnswer, u.error} }

// refusal marks an error as permanent.
type refusal struct{ error }

func (r refusal) Unwrap() []error { return []error{ErrRefused, r.error} }

// Ask sends a request to a cluster that this broker has not joined yet, and returns one broker's
// answer (see Config.Answer). The addresses are the backbone addresses (host:port) of one or more
// members; with external NATS, Ask ignores the addresses. From c, Ask uses the fields Name, Listen,
// Cluster, Secret, Transition, TLS, NATS, Bus and Logger. It checks that this broker will be able to listen on c.Listen.
//
// Ask retries until ctx ends, because brokers may start or be upgraded later. If a broker dies
// before it answers, Ask tries another, so a request may be processed more than once. If several
// clusters share an external NATS and a secret, any of them may get the request, so the request should say
// which cluster it is for. Errors wrap errConfig, errTooLarge, ErrRefused or the context's error, and give
// the reason for each address.
func Ask(ctx context.Context, c Config, addresses []string, request []byte) ([]byte, error) {
	c = c.withDefaults()
	if err := c.validateAsking(addresses); err != nil {
		return nil, err
	}
	if len(request) > c.MaxPayload {
		return nil, errTooLarge
	}
	if c.listensForRoutes() {
		if err := awaitAddress(ctx, c.Listen, c.Logger); err != nil {
			return nil, err
		}
		if err := tryListening(c.Listen); err != nil {
			return nil, err
		}
	}
	why, warned := errors.New("no broker was reached yet"), time.Time{}
	for {
		answer, err := c.carrier().ask(ctx, c, addresses, request)
		if err == nil {
			return answer, nil
		}
		if errors.Is(err, ErrRefused) {
			return nil, fmt.Errorf("backbone: %w", err)
		}
		if end, ends := ctx.Deadline(); ctx.Err() == nil && (!ends || time.Now().Before(end)) {
			why = err
			if time.Since(warned) > warnInterval {
				c.Logger.Warn("the cluster does not answer yet: retrying", "err", err)
				warned = time.Now()
			}
		}
		if base.Sleep(ctx, askPause) != nil {
			return nil, fmt.Errorf("backbone: no answer from the cluster: %w; %w", why, ctx.Err())
		}
	}
}

// AskOnce is one attempt of Ask. It doesn't use c.Listen, so the caller may run a backbone there.
func AskOnce(ctx context.Context, c Config, addresses []string, request []byte) ([]byte, error) {
	return c.carrier().ask(ctx, c.withDefaults(), addresses, request)
}

func (c Config) validateAsking(addresses []string) error {
	if !isToken(c.Cluster) {
		return fmt.Errorf("%w: cluster name %q", errConfig, c.Cluster)
	}
	if c.NATS == "" && len(addresses) == 0 {
		return fmt.Errorf("%w: no broker address was given", errConfig)
	}
	c.Peers = map[string]string{}
	for _, address := range addresses {
		c.Peers[address] = address
	}
	return c.validateLinks()
}

// askingRoute is a connection to one member, for one request.
type askingRoute interface {
	ask(ctx context.Context, subject string, request []byte) ([]byte, error)
	Close() error
}

// routeOpener connects to the member at an address, and logs in. It gives up after reachTime.
type routeOpener func(address string) (askingRoute, error)

// reached is an open route with its address.
type reached struct {
	askingRoute
	address string
}

// askRoutes tries the reachable brokers in turn until one answers.
func askRoutes(ctx context.Context, subject string, addresses []string, request []byte, open routeOpener) ([]byte, error) {
	routes, problems := logIn(addresses, open)
	defer func() {
		for _, r := range routes {
			_ = r.Close()
		}
	}()
	for _, r := range routes {
		answer, err := r.ask(ctx, subject, request)
		if err == nil {
			return answer, nil
		}
		problems = append(problems, fmt.Errorf("%s: %w", r.address, unanswered{err}))
	}
	return nil, multiError{problems}
}

// logIn logs in to all addresses in parallel and returns the successful connections. A refused login
// counts as a permanent error only if no login succeeded, because some brokers may already use a new
// secret while others still use the old one.
func logIn(addresses []string, open routeOpener) (in []reached, problems []error) {
	type outcome struct {
		r   reached
		err error
	}
	outcomes := make(chan outcome)
	for _, address := range addresses {
		go func() {
			r, err := open(address)
			if err != nil {
				err = fmt.Errorf("%s: %w", address, err)
			}
			outcomes <- outcome{reached{r, address}, err}
		}()
	}
	for range addresses {
		if o := <-outcomes; o.err == nil {
			in = append(in, o.r)
		} else {
			problems = append(problems, o.err)
		}
	}
	if len(in) > 0 {
		for i, err := range problems {
			problems[i] = errors.New(err.Error())
		}
	}
	return in, problems
}

// multiError combines the errors of several addresses into one line.
type multiError struct{ errs []error }

func (j multiError) Error() string {
	texts := make([]string, len(j.errs))
	for i, err := range j.errs {
		texts[i] = err.Error()
	}
	return strings.Join(texts, "; ")
}

func (j multiError) Unwrap() []error { return j.errs }
