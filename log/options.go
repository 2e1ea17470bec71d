package log

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Policy says when the log calls fsync.
type Policy uint8

const (
	// Always is the default policy. It syncs each group commit before the appends in it are reported
	// as done, so confirmed appends survive a power failure.
	Always Policy = iota
	// Interval is the policy that syncs every FsyncInterval. A power failure loses the appends that
	// were confirmed in the last interval. A crash of only the process loses nothing. Terms and votes
	// are synced as with the policy Always.
	Interval
	// Never is the policy that syncs only at the end of each segment, and leaves the rest to the
	// operating system. A power failure loses at most the appends in the newest segment. Terms and
	// votes are synced as with the policy Always.
	Never
)

// String returns the policy's name on the command line.
func (p Policy) String() string {
	switch p {
	case Always:
		return "always"
	case Interval:
		return "interval"
	case Never:
		return "never"
	}
	return fmt.Sprintf("Policy(%d)", uint8(p))
}

const (
	defaultSegmentBytes  = 8 << 20
	defaultFsyncInterval = 100 * time.Millisecond
	defaultSlackBytes    = 64 << 20
	defaultQueueBytes    = 64 << 20
	defaultQueueAppends  = 4096

	minSegmentBytes = 4 << 10
	maxSegmentBytes = 64 << 20
)

// Options are a log's settings. The zero value asks for the defaults.
type Options struct {
	// SegmentBytes is the size at which a segment ends and the next one begins. A
	// segment's last record may extend beyond that size. Default 8 MiB.
	SegmentBytes int
	// Fsync decides when appends become durable. The default is the policy Always.
	Fsync Policy
	// FsyncInterval is the interval of the policy Interval. Default 100 ms.
	FsyncInterval time.Duration
	// SlackBytes is the disk space that the log may use beyond twice the size of its live entries. In
	// addition, up to two files of dropped segments are kept for reuse as new segments. Default 64 MiB.
	SlackBytes int64
	// QueueBytes and QueueAppends bound the pending appends. Append blocks above either limit.
	// Defaults 64 MiB and 4096.
	QueueBytes   int
	QueueAppends int
	// MustExist says that the directory has held a log. Open then reports a missing log as damage,
	// instead of creating one.
	MustExist bool
	// OnDamage, if set, says that the owner mends damage (damage.go). It is called on any goroutine with each entry whose
	// read finds damage, and must not block. Compaction then waits at such an entry. The log also writes parity,
	// second checksums and the running index, which its repairs need (parity.go, correct.go, running_index.go).
	OnDamage func(id entry.GroupID, index uint64)
	// Mark, if set, tells the parity where the messages of a queue group's entry begin: see Remains. It gets the payload
	// with its position, on any goroutine. The log then also gives older segments their parity (late_parity.go).
	Mark func(payload []byte, position int64, to entry.Marker)
	// Alone says that no other log has these entries, or counts on this log's votes. With OnDamage, Open then goes on
	// without the records that it can't read: see Log.Holes.
	Alone bool
	// Files is the file system that holds the directory. Default: the operating system's.
	Files files.System
	// Logger receives reports of repairs and the error that stops the log. Default: none.
	Logger *slog.Logger
	// Observe, if set, is called on the writer's goroutine after each group commit and each fsync. It
	// gets the duration of the fsync (0 if there was none) and the bytes written (0 for an fsync of
	// earlier writes). It must not block.
	Observe func(fsync time.Duration, bytes int)
	// ObserveWrite, if set, is called on the writer's goroutine after each write of records to a segment. It
	// gets the duration of that write, without any fsync, and its size. It must not block.
	ObserveWrite func(write time.Duration, bytes int)
}

func (o Options) withDefaults() Options {
	if o.SegmentBytes == 0 {
		o.SegmentBytes = defaultSegmentBytes
	}
	if o.FsyncInterval <= 0 {
		o.FsyncInterval = defaultFsyncInterval
	}
	if o.SlackBytes == 0 {
		o.SlackBytes = defaultSlackBytes
	}
	if o.QueueBytes <= 0 {
		o.QueueBytes = defaultQueueBytes
	}
	if o.QueueAppends <= 0 {
		o.QueueAppends = defaultQueueAppends
	}
	o.Files = files.OrOS(o.Files)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Observe == nil {
		o.Observe = func(time.Duration, int) {}
	}
	if o.ObserveWrite == nil {
		o.ObserveWrite = func(time.Duration, int) {}
	}
	return o
}

func (o Options) validate() error {
	if o.SegmentBytes < minSegmentBytes || o.SegmentBytes > maxSegmentBytes {
		return fmt.Errorf("log: segment size %d is outside %d…%d", o.SegmentBytes, minSegmentBytes, maxSegmentBytes)
	}
	if o.Fsync > Never {
		return fmt.Errorf("log: no such fsync policy: %d", o.Fsync)
	}
	if o.SlackBytes < 0 {
		return fmt.Errorf("log: negative slack: %d", o.SlackBytes)
	}
	return nil
}
