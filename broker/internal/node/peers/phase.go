package peers

import (
	"context"
	"slices"
	"time"
)

// Phase is a broker's startup phase. Brokers announce it to one another.
type Phase uint64

const (
	// PhaseUnknown means that the broker has announced no phase yet.
	PhaseUnknown Phase = iota
	// PhaseStarts means that the broker has served no clients since it started.
	PhaseStarts
	// PhaseServes means that the broker has begun to serve clients.
	PhaseServes
)

// StartTimeout is how long a starting broker waits for others that may be alive.
const StartTimeout = 3 * time.Second

// AllRestarting reports whether the whole cluster is restarting, which means that no broker serves
// clients. It waits up to StartTimeout for every other broker to apply the topology's entry at the
// given index and then announce PhaseStarts. If a broker stays silent, the result is false, because
// that broker may be alive and have clients.
func (a *AppliedIndexes) AllRestarting(ctx context.Context, index uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(a.layout.Names()), func(name string) bool { return name == a.layout.Self() })
	return a.allRestarting(ctx, index, others)
}

func (a *AppliedIndexes) allRestarting(ctx context.Context, index uint64, others []string) bool {
	serves := false
	// The answer is clear once any broker serves clients, or all have applied the index and are still starting.
	decided := a.waitUntil(ctx, func() bool {
		serves = slices.ContainsFunc(others, func(name string) bool { return a.phases[name] == PhaseServes })
		return serves || !slices.ContainsFunc(others, func(name string) bool {
			return a.phases[name] != PhaseStarts || a.byName[name] < index // A phase announced before the broker applied index may be stale.
		})
	})
	return decided && !serves
}
