// Package certificates owns a broker's certificate files. It reads and checks them, reloads them
// when they change, and warns before they expire. It provides the TLS configurations for client
// listeners and for the links between brokers.
//
// A changed file applies from the next handshake; only a revocation closes open connections. If new files
// are invalid, the error is logged and the old certificates stay in use.
package certificates

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// pollInterval is how often the files are polled. Mounted secrets change by swapping symlinks, which
	// not all systems report as an event. Reading a few kilobytes is cheap.
	pollInterval = 5 * time.Second
	// warnBefore is the longest time before a certificate's expiry at which warnings begin. They never
	// begin before the last quarter of the certificate's lifetime, because routine renewal happens earlier.
	warnBefore = 14 * 24 * time.Hour
	warnEvery  = 24 * time.Hour
)

// Files are the PEM files of a Source.
type Files struct {
	// Cert and Key must be set together. Cert may also hold the issuers' certificates, in any order.
	Cert, Key string
	// CA holds the authorities that must have signed a peer's certificate.
	CA string
	// Issuers holds certificates that complete the chain of Cert. They need not be trusted for peers.
	Issuers string
	// Password decrypts Key, if that is encrypted.
	Password string
}

// Config describes the files and their purpose.
type Config struct {
	// Use names the purpose in logs and errors, such as "cluster".
	Use   string
	Files Files
	// Peers lists the hosts of the cluster's brokers, which share the same authorities. Config.Self is
	// this broker's host. Both are empty for client listeners.
	Peers []string
	Self  string
	// Joined is a function that returns the current hosts of brokers that joined later. It may be nil.
	Joined func() []string
	// Guests, if set, lets brokers on unknown hosts connect, provided that they also know the cluster's
	// secret. Outgoing connections still require a known host.
	Guests bool
	// Logger reports changed, invalid and expiring files. Required.
	Logger *slog.Logger
}

// Source holds the current certificates from a set of files.
type Source struct {
	config  Config
	current atomic.Pointer[pair]

	mu struct {
		sync.Mutex
		refused contents // the latest invalid contents
		told    bool     // the error about those invalid contents has been logged
		warned  time.Time
		lists   []*revocations // of the listeners that check revocation lists
	}
}

// Open reads the files. Its errors name the file and the problem. An expired certificate is logged
// but accepted: the rest of the broker still works, and the file may be renewed.
func Open(c Config) (*Source, error) {
	text, err := read(c.Files)
	if err != nil {
		return nil, c.wrap(err)
	}
	p, err := c.parse(text)
	if err != nil {
		return nil, c.wrap(err)
	}
	s := &Source{config: c}
	s.current.Store(p)
	s.warn(time.Now())
	return s, nil
}

// Lives returns the validity periods of the current certificate and authority.
func (s *Source) Lives() []Validity { return s.current.Load().validities(s.config.Files) }

// Follow polls for changed files, refreshes the listeners' revocation lists, and closes the sockets of revoked
// certificates, until ctx ends.
func (s *Source) Follow(ctx context.Context) {
	var downloads sync.WaitGroup
	defer downloads.Wait()
	look := time.NewTicker(pollInterval)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			s.poll()
			s.warn(time.Now())
			for _, lists := range s.followedLists() {
				lists.closeRevoked()
				lists.refresh(ctx, &downloads)
			}
		case <-ctx.Done():
			return
		}
	}
}

// followLists makes Follow refresh a listener's lists, if the listener has any.
func (s *Source) followLists(lists *revocations) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lists.Check != CheckNone {
		s.mu.lists = append(s.mu.lists, lists)
	}
}

func (s *Source) followedLists() []*revocations {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.mu.lists)
}

// Reload loads changed files now. After an error the old certificates stay in use.
func (s *Source) Reload() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.load()
	return err
}

// poll loads changed files. If the files are invalid, it logs one error. Because a write may be in
// progress, it logs that error only after two polls in a row have seen the same invalid contents.
func (s *Source) poll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	text, err := s.load()
	if err == nil {
		s.mu.refused, s.mu.told = contents{}, false
		return
	}
	if text != s.mu.refused {
		s.mu.refused, s.mu.told = text, false
		return
	}
	if !s.mu.told {
		s.config.Logger.Error("new certificate files are invalid; keeping the old ones", "err", err)
		s.mu.told = true
	}
}

// load reads the files and uses them if they have changed.
// REQUIRES: mu held.
func (s *Source) load() (contents, error) {
	text, err := read(s.config.Files)
	if err != nil {
		return contents{cert: err.Error()}, s.config.wrap(err)
	}
	if text == s.current.Load().text {
		return text, nil
	}
	p, err := s.config.parse(text)
	if err != nil {
		return text, s.config.wrap(err)
	}
	s.current.Store(p)
	s.mu.warned = time.Time{}
	args := []any{"use", s.config.Use}
	if leaf := p.leaf(); leaf != nil {
		args = append(args, "certificate", s.config.Files.Cert, "expires", leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	s.config.Logger.Info("new certificate files are in use", args...)
	return text, nil
}

// warn logs, once a day, the certificates that have expired, expire soon, or are not valid yet.
func (s *Source) warn(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.mu.warned) < warnEvery {
		return
	}
	for _, l := range s.Lives() {
		at := l.End.UTC().Format(time.RFC3339)
		switch {
		case now.After(l.End):
			s.config.Logger.Error("a certificate has expired: others refuse it", "use", s.config.Use, "file", l.File, "expired", at)
		case now.Before(l.Start):
			s.config.Logger.Error("a certificate is not valid yet: others refuse it; is the clock right?",
				"use", s.config.Use, "file", l.File, "from", l.Start.UTC().Format(time.RFC3339))
		case l.End.Sub(now) < min(warnBefore, l.End.Sub(l.Start)/4):
			s.config.Logger.Warn("a certificate expires soon: renew its file, which is reloaded automatically",
				"use", s.config.Use, "file", l.File, "expires", at)
		default:
			continue
		}
		s.mu.warned = now
	}
}
