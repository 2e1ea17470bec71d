package broker

import (
	"context"
	"fmt"
	"runtime"
	"runtime/metrics"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/management"
	"github.com/mirrormq/mirrormq/internal/machine"
	"github.com/mirrormq/mirrormq/internal/pulse"
)

// alarmInterval is how often memory and disk are checked. RabbitMQ waits up to 10 s between checks,
// but a disk can fill sooner at 100 MB/s.
const alarmInterval = 250 * time.Millisecond

// Checks slow down to calmInterval while memory and disk change by less than littleChange between
// checks and each has calmRoom left. A broker can't use up calmRoom in one second.
const (
	calmInterval = time.Second
	littleChange = 1 << 20
	calmRoom     = 2 << 30
)

const freeSpaceInterval = 5 * time.Second

// alarms watches memory and free disk space. While either crosses its limit,
// publishers are blocked; consuming and acking go on.
type alarms struct {
	data                 string
	memoryLimit, minFree int64
	memory, disk         atomic.Bool
	usedMemory, freeDisk atomic.Int64
	changed              func(reason string) // "" when no alarm is left
	// freeSpace tries to free disk space. It is called every freeSpaceInterval while the disk is low.
	freeSpace func()
	// keepReserve is called with the free disk space at each check.
	keepReserve func(free int64)
	freedAt     time.Time
	garbage     garbageCheck // owned by watch
}

// collectEvery is the number of checks per garbage collection while memory is above the limit. It
// comes to one collection a second.
const collectEvery = 4

// garbageCheck distinguishes garbage from live memory. Blocked publishers allocate nothing, so the
// runtime might not collect for two minutes, and an alarm raised by a burst would last that long.
type garbageCheck struct {
	over int // consecutive checks above the limit
}

// used returns the result of measure. Above the limit it collects garbage and measures again,
// unless it collected a moment ago.
func (p *garbageCheck) used(limit int64, measure func() int64, collect func()) int64 {
	used := measure()
	if limit <= 0 || used <= limit {
		p.over = 0
		return used
	}
	p.over++
	if p.over%collectEvery != 1 {
		return used
	}
	collect()
	return measure()
}

// watch checks memory and disk until ctx ends.
func (a *alarms) watch(ctx context.Context) {
	tick := pulse.New(alarmInterval)
	defer tick.Stop()
	for {
		memory, disk := a.usedMemory.Load(), a.freeDisk.Load()
		a.look()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if isClose(memory, a.usedMemory.Load()) && isClose(disk, a.freeDisk.Load()) && a.hasRoom() {
			tick.Next(calmInterval)
		} else {
			tick.Next(alarmInterval)
		}
	}
}

func (a *alarms) hasRoom() bool {
	return (a.memoryLimit <= 0 || a.memoryLimit-a.usedMemory.Load() > calmRoom) && a.freeDisk.Load()-a.minFree > calmRoom
}

func isClose(a, b int64) bool { return max(a, b)-min(a, b) < littleChange }

func (a *alarms) look() {
	used := a.garbage.used(a.memoryLimit, memoryInUse, runtime.GC)
	a.usedMemory.Store(used)
	memory := a.memoryLimit > 0 && used > a.memoryLimit
	disk := a.disk.Load()
	if free, err := machine.FreeDisk(a.data); err == nil {
		a.freeDisk.Store(free)
		a.keepReserve(free)
		disk = free < a.minFree
	}
	if disk && time.Since(a.freedAt) >= freeSpaceInterval {
		a.freedAt = time.Now()
		a.freeSpace()
	}
	was := a.memory.Swap(memory)
	if had := a.disk.Swap(disk); was != memory || had != disk {
		a.changed(a.reason())
	}
}

// resources returns the current use, limits and alarms of memory and disk.
func (a *alarms) resources() management.Resources {
	return management.Resources{
		MemoryUsed: a.usedMemory.Load(), MemoryLimit: a.memoryLimit, MemoryAlarm: a.memory.Load(),
		DiskFree: a.freeDisk.Load(), DiskFreeLimit: a.minFree, DiskAlarm: a.disk.Load(), Alarm: a.reason(),
	}
}

// reason is the text of connection.blocked, as RabbitMQ words it, or "".
func (a *alarms) reason() string {
	var low []string
	if a.memory.Load() {
		low = append(low, "memory")
	}
	if a.disk.Load() {
		low = append(low, "disk")
	}
	if len(low) == 0 {
		return ""
	}
	return fmt.Sprintf("low on %s", strings.Join(low, " & "))
}

// memoryInUse returns the bytes that the runtime has mapped, less its free and released heap.
func memoryInUse() int64 {
	sample := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64()) - int64(sample[1].Value.Uint64()) - int64(sample[2].Value.Uint64())
}

// alarmed blocks publishers for the given reason, or unblocks them if reason is "".
func (b *Broker) alarmed(reason string) {
	if reason == "" {
		b.logger.Info("alarm cleared: publishers go on")
	} else {
		b.logger.Warn("alarm: publishers are blocked", "reason", reason,
			"memory", b.alarms.usedMemory.Load(), "disk free", b.alarms.freeDisk.Load())
	}
	b.cluster.SetAlarm(reason)
}

// block blocks publishers for the given reason. A memory alarm also holds up new declarations.
func (b *Broker) block(reason string) {
	b.metadata.SetMemoryAlarm(strings.Contains(reason, "memory"))
	b.server.Block(reason)
}

// checkpointNow requests a checkpoint from every group. The log can drop consumed messages only
// after a checkpoint.
func (b *Broker) checkpointNow() {
	b.metadata.Loop().Call(func() { b.metadata.Checkpoints().Request() })
	for _, g := range b.groups.All() {
		if keep := g.Checkpoints(); keep != nil {
			g.Loop().Call(func() { keep.Request() })
		}
	}
}
