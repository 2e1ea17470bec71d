package serve

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/tlsconf"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// removed stands in for a discovered broker that was removed from its cluster. If its process exited,
// Kubernetes would restart it for ever.
type removed struct{}

func (removed) Condition() string                   { return broker.ErrRemoved.Error() }
func (removed) CheckProgress(context.Context) error { return nil }

// ServeHTTP passes the probes whose failure restarts a pod, and fails all other requests.
func (r removed) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	if path := request.URL.Path; path == "/healthz" || path == "/startedz" {
		_, _ = w.Write([]byte("ok\n"))
		return
	}
	w.Header().Set(apitypes.KindHeader, string(amqp.KindShutdown))
	http.Error(w, r.Condition(), http.StatusServiceUnavailable)
}

// staysUp reports whether the process goes on as a removed broker after the given error.
func staysUp(config broker.Config, err error) bool {
	return config.Discover != "" && errors.Is(err, broker.ErrRemoved)
}

// stayRemoved answers probes until ctx ends.
func stayRemoved(ctx context.Context, config broker.Config, systemd *supervisor) error {
	var serving sync.WaitGroup
	defer serving.Wait()
	server := &http.Server{Handler: removed{}, ReadTimeout: 10 * time.Second}
	defer server.Close()
	for _, at := range []struct {
		address  string
		isSecure bool
	}{{config.HTTP, false}, {config.HTTPS, true}} {
		for _, address := range protocolconf.Addresses(at.address) {
			l, err := listenForProbes(config, address, at.isSecure)
			if err != nil {
				return startError(err)
			}
			serving.Go(func() { _ = server.Serve(l) }) // If it fails, so do the probes.
		}
	}
	config.Logger.Warn("this broker was removed from its cluster, and stays unready: lower the number of replicas, and delete its volume")
	systemd.ready(ctx, removed{})
	<-ctx.Done()
	return nil
}

func listenForProbes(config broker.Config, address string, isSecure bool) (net.Listener, error) {
	if !isSecure {
		return network.Real{}.Listen(address)
	}
	all := tlsconf.Config{Values: config.TLSOptions, Cert: config.TLSCert, Key: config.TLSKey, ClientCA: config.TLSClientCA}
	options := all.For(tlsconf.Section(protocolconf.FindListener("https")), address)
	source, err := certificates.Open(certificates.Config{Use: "clients", Files: options.Files, Logger: config.Logger})
	if err != nil {
		return nil, err
	}
	secure, err := source.Listener(options.Policy)
	if err != nil {
		return nil, err
	}
	return tls.Listen(network.Family(address), address, secure)
}
