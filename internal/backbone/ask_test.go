package backbone

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// answering returns an option that makes each broker answer with its name and the request. The
// answers are counted in n.
func answering(n *atomic.Int64) func(c *Config) {
	return func(c *Config) {
		name := c.Name
		c.Answer = func(_ context.Context, request []byte) []byte {
			n.Add(1)
			return fmt.Appendf(nil, "%s heard %s", name, request)
		}
	}
}

// asker returns the configuration of a joining broker, and the addresses of the members.
func (c *cluster) asker() (Config, []string) {
	var addresses []string
	for name, config := range c.configs {
		addresses = append(addresses, config.Peers[name])
	}
	return Config{Name: "new", Listen: freePorts(c.t, 1)[0], Secret: "test"}, addresses
}

func (c *cluster) ask(config Config, addresses []string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	answer, err := Ask(ctx, config, addresses, []byte("a request"))
	return string(answer), err
}

// wantRetry cancels Ask once it retries for the given reasons, and checks that its error names them.
// On a busy machine an attempt may fail for another reason, such as a timeout.
func (c *cluster) wantRetry(config Config, addresses []string, reasons ...string) {
	c.t.Helper()
	wait.Until(c.t, fmt.Sprintf("a canceled Ask with the reasons %q", reasons), func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), patience)
		defer cancel()
		retries := &lines{wake: make(chan struct{}, 1), want: "retrying"}
		config.Logger = slog.New(slog.NewTextHandler(retries, nil))
		go func() {
			select {
			case <-retries.wake:
				cancel()
			case <-ctx.Done():
			}
		}()
		_, err := Ask(ctx, config, addresses, []byte("a request"))
		if !errors.Is(err, context.Canceled) {
			c.t.Fatalf("Ask returned %v, want retries until it is canceled", err)
		}
		if slices.ContainsFunc(reasons, func(reason string) bool { return !strings.Contains(err.Error(), reason) }) {
			return err
		}
		return nil
	})
}

func TestOneBrokerAnswersAJoinRequest(t *testing.T) {
	// This test is not parallel: other clusters in this process would make its brokers time out.
	var answered atomic.Int64
	c := newCluster(t, 3, answering(&answered))
	c.startAll()
	config, addresses := c.asker()
	for range 3 {
		answer, err := c.ask(config, addresses)
		if err != nil || !strings.HasSuffix(answer, " heard a request") {
			t.Fatalf("Ask = %q, %v; want a broker's answer", answer, err)
		}
	}
	if n := answered.Load(); n != 3 {
		t.Errorf("the brokers gave %d answers to 3 requests, want 3", n)
	}
	l, err := net.Listen("tcp", config.Listen)
	testsupport.Must(t, err)
	defer l.Close()
	if _, err := c.ask(config, addresses); err == nil || !strings.Contains(err.Error(), config.Listen) || answered.Load() != 3 {
		t.Errorf("with its listen address in use, Ask returned %v; want an error that names the address, and no request sent", err)
	}
	c.eachPair(func(name string, r *recorder, peer string) {
		if n := r.count("broken", peer) + r.count("down", peer); n != 0 {
			t.Errorf("%s lost its link to %s %d times during the requests, want 0", name, peer, n)
		}
	})
}

func TestAskReportsRefusalsAtOnce(t *testing.T) {
	t.Parallel()
	var answered atomic.Int64
	ours, stranger := testcert.NewAuthority(t), testcert.NewAuthority(t)
	for _, test := range []struct {
		name   string
		tls    *testcert.Authority // the cluster's certificate authority, nil for no TLS
		hosts  string              // hosts whose certificates the cluster accepts
		change func(c *Config)
		want   string // the expected error, "" for success
	}{
		{"wrong secret", nil, "", func(c *Config) { c.Secret = "another" }, "has a different secret"},
		{"wrong cluster name", nil, "", func(c *Config) { c.Cluster = "other" }, `the cluster "mirrormq", not "other"`},
		{"TLS to a cluster without TLS", nil, "", func(c *Config) { c.TLS = certificatesOf(t, ours, "new") }, "it has no certificate"},
		{"no certificate", ours, "127.0.0.1", func(*Config) {}, "give --cluster-tls-cert to all brokers"},
		{"a good certificate", ours, "127.0.0.1", func(c *Config) { c.TLS = certificatesOf(t, ours, "new") }, ""},
		{"a certificate from another authority", ours, "127.0.0.1", func(c *Config) { c.TLS = certificatesOf(t, stranger, "new") }, "certificate"},
		{"a certificate for an unknown host", ours, "b1.test", func(c *Config) { c.TLS = certificatesOf(t, ours, "new") }, "remote error: tls: bad certificate"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newCluster(t, 1, func(c *Config) {
				answering(&answered)(c)
				if test.tls != nil {
					c.TLS = certificatesFor(t, test.tls, c.Name, test.hosts)
				}
			})
			c.start("b1")
			config, addresses := c.asker()
			test.change(&config)
			began := time.Now()
			answer, err := c.ask(config, addresses)
			switch {
			case test.want == "" && (err != nil || answer != "b1 heard a request"):
				t.Errorf("Ask = %q, %v; want b1's answer", answer, err)
			case test.want != "" && (!errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), test.want) || !strings.Contains(err.Error(), addresses[0])):
				t.Errorf("Ask returned %v, want ErrRefused with %s and %q", err, addresses[0], test.want)
			}
			t.Logf("after %v: %v", time.Since(began), err)
		})
	}
}

func TestAskRetriesUntilABrokerAnswers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, nil)
	// Only b2 dials. If both dial at once, each server may close the other's connection as a duplicate.
	// On a busy machine that can repeat until a lane counts as dead, with or without Ask.
	c.configs["b1"].Peers["b2"] = freePorts(t, 1)[0]
	b1 := c.start("b1") // Like an earlier release, b1 accepts no join requests.
	config, addresses := c.asker()
	c.wantRetry(config, addresses, c.configs["b1"].Peers["b1"]+": it accepts no join requests", c.configs["b2"].Peers["b2"]+": dial tcp")
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	defer silent.Close()
	c.wantRetry(config, []string{silent.Addr().String()}, silent.Addr().String()+": it listens and says nothing")

	// While Ask retries, start a broker that accepts join requests.
	var answered atomic.Int64
	b2 := c.configs["b2"]
	answering(&answered)(&b2)
	c.configs["b2"] = b2
	waits := &lines{wake: make(chan struct{}, 1), want: "retrying"}
	config.Logger = slog.New(slog.NewTextHandler(waits, nil))
	answer := make(chan string)
	go func() {
		text, err := c.ask(config, addresses)
		answer <- fmt.Sprint(text, err)
	}()
	waits.await(t)
	c.start("b2")
	if got := <-answer; got != "b2 heard a request<nil>" {
		t.Errorf("Ask = %q, want b2's answer and no error", got)
	}
	c.awaitMesh()
	if n := b1.count("down", "b2") + b1.count("broken", "b2"); n != 0 {
		t.Errorf("b1 lost its link to b2 %d times, want 0", n)
	}
}

func TestAskTriesAnotherBrokerIfTheFirstDies(t *testing.T) {
	t.Parallel()
	asked := make(chan string, 2)
	slow := make(chan struct{})
	c := newCluster(t, 2, func(c *Config) {
		name := c.Name
		c.Answer = func(ctx context.Context, _ []byte) []byte {
			asked <- name
			select {
			case <-slow:
				return []byte(name)
			case <-ctx.Done():
				return nil
			}
		}
	})
	c.startAll()
	config, addresses := c.asker()
	answer := make(chan string)
	go func() {
		text, err := c.ask(config, addresses)
		answer <- fmt.Sprint(text, err)
	}()
	first := <-asked
	c.stop(first) // The first broker dies before it answers, so Ask tries the other.
	second := <-asked
	close(slow)
	if got := <-answer; first == second || got != second+"<nil>" {
		t.Errorf("asked %s, then %s, and got %q; want the other broker's answer", first, second, got)
	}
}

func TestABrokerWithoutAnAnswerIsAskedAgain(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	c := newCluster(t, 1, func(c *Config) {
		c.Answer = func(context.Context, []byte) []byte {
			if asked.Add(1) < 3 {
				return nil
			}
			return []byte{}
		}
	})
	c.start("b1")
	config, addresses := c.asker()
	if answer, err := c.ask(config, addresses); answer != "" || err != nil || asked.Load() != 3 {
		t.Errorf("Ask = %q, %v after %d requests, want an empty answer after 3", answer, err, asked.Load())
	}
}

func TestKeepalivesExtendTheWaitForAnAnswer(t *testing.T) {
	for _, works := range []int{0, 100} {
		synctest.Test(t, func(t *testing.T) {
			began, said := time.Now(), 0
			_, err := awaitAnswer(t.Context(), func(ctx context.Context) ([]byte, error) {
				if said == works {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				said++
				<-time.After(keepaliveInterval)
				return []byte{answerPending}, nil
			})
			if took, want := time.Since(began), time.Duration(works)*keepaliveInterval+quietFor; err == nil || took != want {
				t.Errorf("awaitAnswer gave up after %v, want an error after %v (its error: %v)", took, want, err)
			}
		})
	}
}

func TestAskRejectsOversizedRequestsAndAnswers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(c *Config) {
		c.MaxPayload = 1024
		c.Answer = func(context.Context, []byte) []byte { return make([]byte, 1025) }
	})
	c.start("b1")
	config, addresses := c.asker()
	if _, err := c.ask(config, addresses); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "an answer of 1025 bytes") {
		t.Errorf("Ask returned %v, want ErrRefused with the answer's size", err)
	}
	_, err := Ask(t.Context(), config, addresses, make([]byte, mebibyte+1))
	testsupport.ExpectError(t, "a large request", err, errTooLarge)
	_, err = Ask(t.Context(), config, nil, nil)
	testsupport.ExpectError(t, "no addresses", err, errConfig)
}
