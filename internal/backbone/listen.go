package backbone

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/network"
)

// warnInterval is how often the warning about an unreachable host name or broker is repeated.
const warnInterval = 30 * time.Second

// awaitAddress waits until the host name in the listen address resolves to this machine. DNS may
// lag when many machines start at once or get new addresses.
func awaitAddress(ctx context.Context, address string, logger *slog.Logger) error {
	host, _, _ := net.SplitHostPort(address) // The address has already been validated.
	warned := time.Time{}
	for {
		l, err := new(net.ListenConfig).Listen(ctx, network.Family(address), address)
		if err == nil {
			return l.Close()
		}
		if !Awaits(address, err) {
			return nil // Starting the server will report the error.
		}
		if time.Since(warned) > warnInterval {
			logger.Warn("waiting until the name in this broker's backbone address resolves to this machine", "host", host, "err", err)
			warned = time.Now()
		}
		if base.Sleep(ctx, startPause) != nil {
			return fmt.Errorf("backbone: waiting for the address of %s: %w", host, ctx.Err())
		}
	}
}

// Awaits reports whether a broker waits and retries if listening on the given address fails with
// err.
func Awaits(address string, err error) bool {
	host, _, _ := net.SplitHostPort(address)
	var unresolved *net.DNSError
	return host != "" && net.ParseIP(host) == nil && (errors.As(err, &unresolved) || errors.Is(err, syscall.EADDRNOTAVAIL))
}

// tryListening returns an error if it can't listen on the given address.
func tryListening(address string) error {
	l, err := listenForRoutes(address)
	if err != nil {
		return err
	}
	return l.Close()
}

func listenForRoutes(address string) (net.Listener, error) {
	l, err := network.Real{}.Listen(address)
	if err != nil {
		return nil, fmt.Errorf("backbone: listen for routes: %w", err)
	}
	return l, nil
}
