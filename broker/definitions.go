package broker

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/definitions"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/savedtext"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// ErrDefinitions is returned when a definitions file can't be applied.
var ErrDefinitions = errors.New("definitions")

const (
	// formatPatience is how long a start waits for all brokers to support the format that the
	// definitions need. formatInterval is the polling interval.
	formatPatience = 3 * time.Second
	formatInterval = 10 * time.Millisecond
	// laterInterval is the retry interval for definitions that could not be applied yet.
	laterInterval = 5 * time.Second
)

// openDefinitions returns the store that imports definitions.
func (b *Broker) openDefinitions() *definitions.Store {
	return definitions.New(definitions.Config{Metadata: b.metadata, Copies: b.layout.PresentCopies, Logger: b.logger})
}

// readDefinitions reads the file at path, and returns its hash too.
func readDefinitions(path string) (d *definitions.File, hash string, err error) {
	text, err := savedtext.ReadFile(path, admin.MaxDefinitions)
	if err != nil {
		return nil, "", fmt.Errorf("%w: %w", ErrDefinitions, err)
	}
	if d, err = admin.ReadDefinitions(text); err != nil {
		return nil, "", fmt.Errorf("%w: %s: %w", ErrDefinitions, path, err)
	}
	sum := sha256.Sum256(text)
	return d, hex.EncodeToString(sum[:]), nil
}

// loadDefinitions applies the configured file, unless the cluster has already applied it. If some
// broker's release is too old for the file, it is applied later and clients are served meanwhile.
// madeAdmin is true if the first administrator was just created; the file may then give that user
// another password.
func (b *Broker) loadDefinitions(ctx context.Context, madeAdmin bool) error {
	path := b.config.LoadDefinitions
	if path == "" {
		return nil
	}
	d, hash, err := readDefinitions(path)
	if err != nil {
		return err
	}
	o := definitions.Options{Hash: hash}
	if madeAdmin {
		o.New = b.config.AdminUser
	}
	apply := func(ctx context.Context) error { return b.applyDefinitions(ctx, path, d, o) }
	level := uint64(1)
	for _, p := range d.Policies {
		level = max(level, p.Is.FormatLevel())
	}
	b.waitsFor("definitions are being applied")
	for waited := time.Duration(0); b.metadata.FormatLevel() < level; waited += formatInterval {
		if waited >= formatPatience {
			b.logger.Warn("definitions wait until all brokers of the cluster have started with a release that supports them", "file", path)
			b.spawn(func() { b.applyLater(level, apply) })
			return nil
		}
		if err := base.Sleep(ctx, formatInterval); err != nil {
			return err
		}
	}
	return confirmed(func() error { return apply(ctx) })
}

// applyDefinitions applies a file. If its hash matches the file applied last, only the transient
// objects are applied, since a restart removes them.
func (b *Broker) applyDefinitions(ctx context.Context, path string, d *definitions.File, o definitions.Options) error {
	if err := b.metadata.Learn(ctx); err != nil {
		return err
	}
	b.metadata.View(func(s *topology.State) {
		if s.Definitions() != o.Hash {
			return
		}
		o.Hash = ""
		d = d.Transient(func(vhost string) bool {
			_, there := s.Vhost(vhost)
			return there
		})
	})
	done, err := b.openDefinitions().Import(ctx, d, o)
	if errors.Is(err, httpapi.ErrInvalid) || errors.Is(err, httpapi.ErrRefused) {
		return fmt.Errorf("%w: %s: %s", ErrDefinitions, path, httpapi.Reason(err))
	}
	if err == nil && (o.Hash != "" || done.Made > 0) {
		b.logger.Info("definitions applied", "file", path, "made or changed", done.Made, "the same already", done.Kept, "passed over", len(done.Passed))
	}
	return err
}

// applyLater applies definitions once all brokers support the given format level.
func (b *Broker) applyLater(level uint64, apply func(context.Context) error) {
	for base.Sleep(b.context, laterInterval) == nil {
		if b.metadata.FormatLevel() < level {
			continue
		}
		ctx, cancel := b.callContext(b.context)
		err := apply(ctx)
		cancel()
		if err == nil {
			return
		}
		b.logger.Error("definitions were not applied", "err", err)
		if errors.Is(err, ErrDefinitions) {
			return
		}
	}
}
