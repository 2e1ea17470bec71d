package backbone

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// expectService checks that brokers with some settings reach each other, and answer a broker that wants to join.
func expectService(t *testing.T, change func(*Config)) {
	t.Helper()
	var answered atomic.Int64
	c := newCluster(t, 2, func(c *Config) {
		answering(&answered)(c)
		change(c)
	})
	c.startAll()
	c.expectTraffic(t)
	_, err := c.ask(c.configs["b1"], nil)
	testsupport.Must(t, err)
}

func TestNATSMayWantTheTLSHandshakeFirst(t *testing.T) {
	t.Parallel()
	authority := testcert.NewAuthority(t)
	trust := func(a *testcert.Authority) *certificates.Source {
		config := certificates.Config{Use: "cluster", Files: certificates.Files{CA: a.CAFile}, Logger: slog.New(slog.DiscardHandler)}
		source, err := certificates.Open(config)
		testsupport.Must(t, err)
		return source
	}
	files := authority.Issue("nats")
	certificate, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	testsupport.Must(t, err)
	for _, isFirst := range []bool{true, false} {
		s := newNATS(t, server.Options{TLSConfig: &tls.Config{Certificates: []tls.Certificate{certificate}}, TLSHandshakeFirst: isFirst, TLSTimeout: patience.Seconds()})
		address := s.Addr().String()
		expectService(t, func(c *Config) { c.NATS, c.TLS = address, trust(authority) })

		_, err := newCluster(t, 0, nil).ask(Config{NATS: address, TLS: trust(testcert.NewAuthority(t))}, nil)
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "unknown authority") {
			t.Errorf("with another CA: got %v, want ErrRefused because of the authority", err)
		}
	}
}

func TestTheLogNamesASilentNATSServer(t *testing.T) {
	t.Parallel()
	silent := proxy.Start(t, newNATS(t, server.Options{}).Addr().String())
	silent.Set(proxy.Silent, proxy.Silent)
	logged := &lines{wake: make(chan struct{}, 1), want: silent.Address() + ": the server accepts connections, but is silent"}
	c := newCluster(t, 2, func(c *Config) {
		c.NATS, c.Logger = silent.Address(), slog.New(slog.NewTextHandler(logged, nil))
	})
	c.startEach()
	logged.await(t)
	silent.Heal()
	c.awaitMesh()
}
