// Package alarms watches a broker's memory, and the free bytes and inodes of each file system that it writes
// to. While any is beyond its limit, the cluster blocks publishers; consuming and acking continue.
package alarms

import (
	"cmp"
	"context"
	"log/slog"
	"runtime"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/pulse"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backlogs"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// alarmInterval is how often memory and disk are checked. RabbitMQ waits up to 10 s between checks,
// but at 100 MB/s a disk can fill up in less time than that.
const alarmInterval = 250 * time.Millisecond

// The interval between checks grows to idleInterval while two conditions hold. First, memory use and
// free disk space change by less than idleChange between checks. Second, each of them is more than
// idleHeadroom away from its limit. The longer interval is safe, because a broker can't use up
// idleHeadroom in one second.
const (
	idleInterval = time.Second
	idleChange   = 1 << 20
	idleHeadroom = 2 << 30
	// idleInodeRatio is how many times their limit the free inodes must be.
	idleInodeRatio = 5
)

const freeSpaceInterval = 5 * time.Second

// The log line of an alarm names the queues that hold the most memory or disk space, so the monitor must ask their
// groups. holdersTimeout bounds the wait for the answers, which delays the next check.
const holdersTimeout = time.Second

// Config holds a Monitor's limits and dependencies.
type Config struct {
	// Data is the data directory, in the file system Files.
	Files files.System
	Data  string
	// MemoryLimit is the maximum memory use. DiskFreeLimit is the minimum free disk space. Both are
	// in bytes.
	MemoryLimit, DiskFreeLimit int64
	// MemoryShare, unless it is 0, keeps MemoryLimit at that share of Memory, which returns the available bytes.
	MemoryShare float64
	Memory      func() int64
	Log         *log.Log
	// OnDisplaced is called if the data directory, or a folder with messages, was deleted or replaced.
	OnDisplaced func(error)
	// FreeSpace tries to free disk space. It is called every freeSpaceInterval while the disk is low.
	FreeSpace func()
	// MemoryUses returns the memory of the queues on this broker. It leaves out the groups that don't
	// answer before the context ends.
	MemoryUses func(context.Context) []queue.MemoryUse
	// DiskUses is like MemoryUses, for the messages on this broker's disk.
	DiskUses func(context.Context) []DiskUse
	Logger   *slog.Logger
	// Backlogs frees the memory of slow subscribers before it raises the alarm. It may be nil.
	Backlogs *backlogs.Guard
}

// Monitor measures memory and free disk space.
type Monitor struct {
	Config
	memory, disk  atomic.Bool               // whether each alarm is on
	delaysReserve atomic.Bool               // see DelayReserve
	usedMemory    atomic.Int64              // in bytes, at the last check
	lastDisk      atomic.Pointer[diskState] // at the last check
	volumes       volumes
	memoryLimit   watermark          // Config has the initial value
	diskFreeLimit atomic.Int64       // likewise
	checks        chan chan struct{} // for each channel sent here, Watch runs a check and then closes that channel
	// Only the goroutine that runs Watch uses the fields below.
	freedAt     time.Time // when Config.FreeSpace was last called
	memoryCheck memoryCheck
}

// New returns a monitor. It raises no alarm until Watch is called.
func New(c Config) *Monitor {
	m := &Monitor{Config: c, checks: make(chan chan struct{})}
	m.memoryLimit.set(c.MemoryLimit, c.MemoryShare)
	m.diskFreeLimit.Store(c.DiskFreeLimit)
	m.lastDisk.Store(new(diskState))
	m.volumes.data = datadir.Directory{Files: c.Files, Path: c.Data}
	m.volumes.folders.Store(&[]string{c.Data})
	return m
}

// SetMemoryLimit changes Config.MemoryLimit and Config.MemoryShare.
func (m *Monitor) SetMemoryLimit(bytes int64, share float64) { m.memoryLimit.set(bytes, share) }

// SetDiskFreeLimit changes the minimum free disk space, in bytes.
func (m *Monitor) SetDiskFreeLimit(bytes int64) { m.diskFreeLimit.Store(bytes) }

// DelayReserve keeps the log from creating its reserve files, or lets it create them. The log uses these files to set
// disk space aside for the time when the disk is full. A starting broker delays them while it writes its streams' files
// again, because on a full disk they would take the space that those files need.
func (m *Monitor) DelayReserve(delay bool) { m.delaysReserve.Store(delay) }

// CheckNow makes Watch check at once, and waits until the alarms reflect the current limits.
func (m *Monitor) CheckNow(ctx context.Context) error {
	done := make(chan struct{})
	select {
	case m.checks <- done:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// CheckIfDue measures memory and disk, and calls CheckNow if one of them is beyond its limit while its alarm is still
// off. Otherwise it takes a few microseconds.
func (m *Monitor) CheckIfDue(ctx context.Context) {
	limit := m.memoryLimit.Load()
	isMemoryDue := limit > 0 && !m.memory.Load() && memoryInUse() > limit
	isDiskDue := m.diskFreeLimit.Load() > 0 && !m.disk.Load() && m.DiskRoom() < 0
	if isMemoryDue || isDiskDue {
		_ = m.CheckNow(ctx) // The caller's next step fails too if ctx has ended.
	}
}

// lastDiskBytes is the free space that a broker keeps for acks, checkpoints and compaction.
const lastDiskBytes = 256 << 20

// IsDiskNearlyFull reports whether the last check has found less than lastDiskBytes free, and less than half the limit.
// So it does for less than half the limit of inodes.
func (m *Monitor) IsDiskNearlyFull() bool {
	last := m.lastDisk.Load()
	return m.disk.Load() && (last.free < min(m.diskFreeLimit.Load()/2, lastDiskBytes) || last.freeInodes < last.inodeLimit/2)
}

// IsNearWatermark reports whether the last check has found over three quarters of the memory's limit in use.
func (m *Monitor) IsNearWatermark() bool {
	limit := m.memoryLimit.Load()
	return limit > 0 && m.usedMemory.Load() > limit/4*3
}

// FindVolumes looks for the file systems below the data directory, as Watch does from time to time. Call it before Watch.
func (m *Monitor) FindVolumes() { m.volumes.search() }

// DiskRoom measures the bytes that are left until the disk alarm, in the fullest file system. It is negative if bytes
// or inodes are short.
func (m *Monitor) DiskRoom() int64 {
	now := m.volumes.measure()
	return now.room(m.diskFreeLimit.Load())
}

// Resources describes a broker's memory and disk usage.
type Resources struct {
	MemoryUsed, MemoryLimit int64
	DiskFree, DiskFreeLimit int64 // DiskFree belongs to the file system with the fewest free bytes
	MemoryAlarm, DiskAlarm  bool
	Alarm                   apitypes.Alarm
	// DiskShortage says during a disk alarm which folder is short of what.
	DiskShortage string
	LacksInodes  bool
}

// collectEvery is the number of checks per garbage collection during a memory alarm. The
// result is one collection per second.
const collectEvery = 4

// A memory alarm ends when the use is a twentieth below the limit, or after withinChecks checks (5 s) at
// or below the limit. So it doesn't go on and off with each message that a consumer takes.
const clearFraction, withinChecks = 20, 20

// memoryCheck decides on the memory alarm. It distinguishes garbage from live memory by forcing a
// collection. Blocked publishers allocate nothing, so the runtime might not collect on its own for
// two minutes, and an alarm that a short burst has raised could last that long.
type memoryCheck struct {
	lasted int // the number of checks for which the alarm has been on
	within int // how many checks in a row, up to the latest, have found the use within the limit
}

// check returns the memory use that measure reports, and whether the alarm is on. It collects garbage
// before it raises the alarm, and then once in collectEvery checks. collect returns the use that remains.
func (c *memoryCheck) check(limit int64, measure, collect func() int64) (used int64, alarm bool) {
	mark := limit // the use at or below which the alarm is off; lower while the alarm is on
	if c.lasted > 0 {
		mark -= limit / clearFraction
	}
	if used = measure(); limit > 0 && used > mark && c.lasted%collectEvery == 0 {
		used = collect()
	}
	c.lasted, c.within = c.lasted+1, c.within+1
	if used > limit {
		c.within = 0
	}
	if limit <= 0 || used <= mark || c.within == withinChecks {
		*c = memoryCheck{}
	}
	return used, c.lasted > 0
}

// Watch checks memory and disk until ctx ends. Whenever the result of Alarm changes, Watch passes
// the new value to the callback.
func (m *Monitor) Watch(ctx context.Context, changed func(apitypes.Alarm)) {
	tick := pulse.New(alarmInterval)
	defer tick.Stop()
	defer m.volumes.close()
	update := func() {
		if err := m.checkInPlace(); err != nil {
			m.OnDisplaced(err)
		} else if m.check() {
			changed(m.Alarm())
			m.logChange(ctx)
		}
	}
	for {
		memory, disk := m.usedMemory.Load(), m.lastDisk.Load().free
		update()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case done := <-m.checks:
			update()
			close(done)
		}
		if isClose(memory, m.usedMemory.Load()) && isClose(disk, m.lastDisk.Load().free) && m.hasRoom() {
			tick.Next(idleInterval)
		} else {
			tick.Next(alarmInterval)
		}
	}
}

func (m *Monitor) hasRoom() bool {
	limit, disk := m.memoryLimit.Load(), m.lastDisk.Load()
	hasDisk := disk.free-m.diskFreeLimit.Load() > idleHeadroom && disk.freeInodes >= idleInodeRatio*disk.inodeLimit
	return (limit <= 0 || limit-m.usedMemory.Load() > idleHeadroom) && hasDisk
}

func isClose(a, b int64) bool { return max(a, b)-min(a, b) < idleChange }

// check measures memory and disk, and reports whether an alarm was raised or cleared.
func (m *Monitor) check() (changed bool) {
	if m.memoryLimit.follow(m.Memory) {
		m.Logger.Info("the available memory has changed, and the watermark follows it", "watermark", m.memoryLimit.Load())
	}
	limit := m.memoryLimit.Load()
	if m.Backlogs != nil {
		limit += m.Backlogs.Relieve(limit, memoryInUse, m.collect)
	}
	used, memory := m.memoryCheck.check(limit, memoryInUse, m.collect)
	m.usedMemory.Store(used)
	disk := m.checkDisk()
	if disk && time.Since(m.freedAt) >= freeSpaceInterval {
		m.freedAt = time.Now()
		m.FreeSpace()
	}
	hadMemory, hadDisk := m.memory.Swap(memory), m.disk.Swap(disk)
	return hadMemory != memory || hadDisk != disk
}

// checkDisk measures all volumes, tells the log the result, and reports whether the disk alarm is due.
func (m *Monitor) checkDisk() (alarm bool) {
	m.volumes.search()
	now, limit := m.volumes.measure(), m.diskFreeLimit.Load()
	if now.bytesAt == "" {
		return m.disk.Load()
	}
	m.lastDisk.Store(&now)
	alarm = now.room(limit) < 0
	if m.delaysReserve.Load() {
		return alarm
	}
	if free, err := m.Log.FreeSpace(); err == nil {
		m.Log.KeepReserve(free)
	}
	m.Log.SetFreeLimit(limit)
	m.Log.SetShortOfSpace(alarm)
	return alarm
}

// checkInPlace returns an error if the broker's files have lost their place. The log has then stopped too, if its own
// files are among them.
func (m *Monitor) checkInPlace() error {
	ofLog := m.Log.CheckInPlace()
	return cmp.Or(m.volumes.checkInPlace(), ofLog)
}

func (m *Monitor) logChange(ctx context.Context) {
	alarm := m.Alarm()
	if alarm == apitypes.NoAlarm {
		m.Logger.Info("alarm cleared: publishers are unblocked")
		return
	}
	used := m.usedMemory.Load()
	details := []any{"reason", string(alarm), "memory", used, "disk free", m.lastDisk.Load().free}
	ctx, cancel := context.WithTimeout(ctx, holdersTimeout)
	defer cancel()
	if m.disk.Load() {
		details = append(details, "shortage", m.Resources().DiskShortage)
		details = append(details, "disk held by", describeDisk(m.DiskUses(ctx), m.Log.Stats().DiskBytes))
	}
	if m.memory.Load() {
		details = append(details, "held by", describeHolders(m.MemoryUses(ctx), used))
	}
	m.Logger.Warn("alarm: publishers are blocked", details...)
}

// Resources returns the current use, limits and alarms of memory and disk.
func (m *Monitor) Resources() Resources {
	disk := m.lastDisk.Load()
	r := Resources{
		MemoryUsed: m.usedMemory.Load(), MemoryLimit: m.memoryLimit.Load(), MemoryAlarm: m.memory.Load(),
		DiskFree: disk.free, DiskFreeLimit: m.diskFreeLimit.Load(), DiskAlarm: m.disk.Load(), Alarm: m.Alarm(),
		LacksInodes: disk.lacksInodes(),
	}
	if r.DiskAlarm {
		r.DiskShortage = disk.shortage(r.DiskFreeLimit)
	}
	return r
}

// Alarm returns the state of this broker's alarms.
func (m *Monitor) Alarm() apitypes.Alarm {
	switch memory, disk := m.memory.Load(), m.disk.Load(); {
	case memory && disk:
		return apitypes.LowOnMemoryAndDisk
	case memory:
		return apitypes.LowOnMemory
	case disk:
		return apitypes.LowOnDisk
	}
	return apitypes.NoAlarm
}

// collect collects garbage, and returns the memory use. If that use would raise the alarm, it collects again, because
// the unused buffers in a sync.Pool survive one collection.
func (m *Monitor) collect() int64 {
	used := collectGarbage()
	if used > m.memoryLimit.Load() && !m.memory.Load() {
		return collectGarbage()
	}
	return used
}

// collectGarbage returns the memory use without the objects that were made after the collection had marked the
// live ones. Readers of large messages can make 100 MiB of garbage in that time, which must block no publisher.
func collectGarbage() int64 {
	runtime.GC()
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	newer := int64(sample[0].Value.Uint64()) - int64(sample[1].Value.Uint64())
	return memoryInUse() - max(newer, 0)
}

// memoryInUse returns the bytes that the runtime has mapped, minus the heap memory that is free or
// was released to the system.
func memoryInUse() int64 {
	sample := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64()) - int64(sample[1].Value.Uint64()) - int64(sample[2].Value.Uint64())
}
