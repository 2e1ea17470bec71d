package lifecycle

import (
	"fmt"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// meshTimeout is how long a ready broker waits for direct connections before it counts as started. A restarted broker
// may have a new address, which the others can't dial until their DNS caches expire. That usually takes up to 30 s,
// so the timeout is longer.
const meshTimeout = time.Minute

// Started tells a rolling restart when it may stop the next broker. It returns nil once this broker is ready, and
// directly reaches every broker that its peers reach; after meshTimeout, being ready is enough. Until then, the
// error says what is missing. Once Started has returned nil, it always does.
func (s *State) Started() error {
	if s.hasStarted.Load() {
		return nil
	}
	if err := s.Readiness(); err != nil {
		return err
	}
	if c := s.Cluster(); c != nil && time.Since(*s.readySince.Load()) < meshTimeout {
		if names := c.Overview.ReachedOnlyByOthers(); len(names) > 0 {
			err := fmt.Errorf("this broker has no direct connection to %s yet", strings.Join(names, ", "))
			return apitypes.WithKind(apitypes.KindStarting, err)
		}
	}
	s.hasStarted.Store(true)
	return nil
}

// SetStandby records that the broker has started, but serves no clients.
func (s *State) SetStandby() {
	s.SetNotReady("this broker is a standby, and serves clients only after mirrormq promote or mirrormq standby switch")
	s.hasStarted.Store(true)
	s.standsBy.Store(true)
}

// EndStandby records that a planned switch is making the broker an active one.
func (s *State) EndStandby() { s.standsBy.Store(false) }

// StandsBy reports whether the broker runs as a standby.
func (s *State) StandsBy() bool { return s.standsBy.Load() }
