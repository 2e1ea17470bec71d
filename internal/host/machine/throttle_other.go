//go:build !linux

package machine

import "github.com/KimMachineGun/automemlimit/memlimit"

func throttleLimit(string) (uint64, error) { return 0, memlimit.ErrNoLimit }
