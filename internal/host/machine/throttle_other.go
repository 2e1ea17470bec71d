//go:build !linux

package machine

import (
	"math"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func throttleLimit(string) (uint64, error) { return 0, memlimit.ErrNoLimit }

func cpuQuota(string) float64 { return math.Inf(1) }
