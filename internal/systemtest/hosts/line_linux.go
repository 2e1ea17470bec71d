package hosts

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// The addresses of the two sites. This process is at the near one, and the far one has a namespace.
const (
	NearSite     = "10.9.0.1"
	FarSite      = "10.9.0.2"
	FarNamespace = "far"
)

// lineQueue is how long a packet may wait for a thin line before it is dropped.
const lineQueue = 100 * time.Millisecond

// Line joins two sites. This process carries its packets between two tun devices.
type Line struct {
	// LossPercent and BytesPerSecond apply to each direction. A rate of 0 means no limit.
	LossPercent, BytesPerSecond atomic.Int64
	// ExtraDelay is added to each direction, in nanoseconds.
	ExtraDelay atomic.Int64
	// Carried counts the bytes of both directions.
	Carried atomic.Int64

	near, far *os.File
	running   sync.WaitGroup
}

// NewLine creates the far site. REQUIRES: this process runs in private namespaces (see enclose).
func NewLine(roundTrip time.Duration) (l *Line, err error) {
	l = &Line{}
	if l.near, err = openTun("near"); err != nil {
		return nil, err
	}
	if l.far, err = openTun("far"); err != nil {
		return nil, errors.Join(err, l.near.Close())
	}
	for from, to := range map[*os.File]*os.File{l.near: l.far, l.far: l.near} {
		packets := make(chan packet, maxDelayed)
		l.running.Go(func() { l.take(from, packets, roundTrip/2) })
		l.running.Go(func() { handOver(packets, to) })
	}
	inFar := "ip -n " + FarNamespace
	err = run(
		"ip netns add "+FarNamespace, "ip link set far netns "+FarNamespace,
		"ip address add "+NearSite+"/24 dev near", "ip link set near txqueuelen 10000 up",
		inFar+" address add "+FarSite+"/24 dev far", inFar+" link set far txqueuelen 10000 up", inFar+" link set lo up",
	)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// take reads packets until the device is closed.
func (l *Line) take(device *os.File, packets chan<- packet, oneWay time.Duration) {
	defer close(packets)
	buffer := make([]byte, delayMTU)
	var busyUntil time.Time
	for {
		n, err := device.Read(buffer)
		if err != nil {
			return
		}
		wait := max(time.Until(busyUntil), 0)
		if wait > lineQueue || rand.Int64N(100) < l.LossPercent.Load() {
			continue
		}
		if rate := l.BytesPerSecond.Load(); rate > 0 {
			wait += time.Duration(n) * time.Second / time.Duration(rate)
		}
		busyUntil = time.Now().Add(wait)
		l.Carried.Add(int64(n))
		packets <- packet{bytes.Clone(buffer[:n]), busyUntil.Add(oneWay + time.Duration(l.ExtraDelay.Load()))}
	}
}

// Close removes the far site.
func (l *Line) Close() error {
	defer l.running.Wait()
	return errors.Join(l.near.Close(), l.far.Close(), run("ip netns delete "+FarNamespace))
}
