package sick

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	// A broker in a container of memorySize chooses this watermark and this limit for Go.
	memorySize    = 256 << 20
	watermark     = "102MiB"
	goMemoryLimit = "230MiB"
	// blockedAfter is the wait from which a client counts as blocked. It leaves room for a busy machine.
	blockedAfter = 10 * time.Second
	// noticeTarget is the time in which the victim should be unready, and refuse a deleted user.
	noticeTarget = 15 * time.Second

	formerUser = "former"
)

// TestMeasureHungDisk implements `make measure NAME=hung-disk`.
func TestMeasureHungDisk(t *testing.T) {
	enclose(t, func(systemtest.ControlGroup) {
		config := launch.Config{Args: []string{"--memory-high-watermark", watermark}}
		c := startOnDisks(t, mirrorMQ(t), config, "GOMEMLIMIT="+goMemoryLimit)
		c.lead(t, victim)
		addFormerUser(t, c)
		l := startLoad(t, loadConfig{urls: c.healthyURLs(), declareAt: c.URLs()[0], rate: cmp.Or(*rate, lightRate), declarers: 2})
		endWatch := c.watch(t, time.Second)
		defer func() {
			e := endWatch()
			e.print()
			if len(e.alarms) > 0 {
				t.Errorf("these alarms blocked the publishers: %v; want none", e.alarms)
			}
		}()
		hangFor(t, c, l, cmp.Or(*duration, 10*time.Minute))
		awaitReturn(t, c)
		testsupport.Must(t, l.verify())
		if nacks := l.nacks.Load(); nacks > 0 {
			t.Errorf("%d messages were nacked, want none", nacks)
		}
		printPeaks(t, c)
	})
}

func addFormerUser(t *testing.T, c *cluster) {
	user := map[string]string{"password": formerUser, "tags": ""}
	testsupport.Must(t, c.api(0).Call(t.Context(), http.MethodPut, "/api/users/"+formerUser, user, nil))
	rights := map[string]string{"configure": ".*", "write": ".*", "read": ".*"}
	testsupport.Must(t, c.api(0).Call(t.Context(), http.MethodPut, "/api/permissions/%2F/"+formerUser, rights, nil))
	testsupport.Must(t, logInAsFormerUser(c))
}

// loginTime limits a login.
const loginTime = 30 * time.Second

func logInAsFormerUser(c *cluster) error {
	url := strings.Replace(c.URLs()[victim], "guest:guest", formerUser+":"+formerUser, 1)
	connection, err := amqp091.DialConfig(url, amqp091.Config{Dial: amqp091.DefaultDial(loginTime)})
	if err == nil {
		_ = connection.CloseDeadline(time.Now().Add(time.Second)) // Only the login matters.
	}
	return err
}

// hangFor hangs the victim's disk for a time, and deletes the user at the start.
func hangFor(t *testing.T, c *cluster, l *load, length time.Duration) {
	printHead("time", "b1", "b2", "b3, whose disk hangs", "longest wait of a client")
	printMemory(t, c, 0, 0)
	began := time.Now()
	c.disks[victim].Hang()
	defer c.disks[victim].Resume()

	ctx, cancel := context.WithCancel(t.Context())
	var probing sync.WaitGroup
	var readiness, logins string
	defer func() {
		cancel()
		probing.Wait()
		fmt.Printf("\n%s\n%s\n", readiness, logins)
	}()
	probing.Go(func() { readiness = probeReadiness(ctx, c, began) })
	testsupport.Must(t, c.api(0).Call(ctx, http.MethodDelete, "/api/users/"+formerUser, nil, nil))
	probing.Go(func() { logins = probeLogins(ctx, c, began) })

	for passed := time.Duration(0); passed < length; {
		since := began.Add(passed)
		passed = min(passed+time.Minute, length)
		testsupport.Must(t, l.run(time.Until(began.Add(passed))))
		delivered := l.verify()
		longest := l.longestWait(since)
		printMemory(t, c, passed, longest)
		testsupport.Must(t, delivered)
		if longest >= blockedAfter {
			t.Fatalf("a client of a healthy broker waited for %v, want less than %v", longest, blockedAfter)
		}
	}
}

func printMemory(t *testing.T, c *cluster, passed, longestWait time.Duration) {
	cells := []string{passed.String()}
	for _, pid := range c.PIDs() {
		usage, err := procstat.One(pid)
		testsupport.Must(t, err)
		cells = append(cells, procstat.MiB(usage.RSS))
	}
	printRow(append(cells, longestWait.Round(time.Millisecond).String())...)
}

func printPeaks(t *testing.T, c *cluster) {
	for i, pid := range c.PIDs() {
		usage, err := procstat.One(pid)
		testsupport.Must(t, err)
		fmt.Printf("%s had at most %s (%s).\n", nameOf(i), procstat.MiB(usage.PeakRSS), metIf(usage.PeakRSS <= memorySize))
	}
}

func metIf(isMet bool) string {
	if isMet {
		return "met"
	}
	return "**missed**"
}

// probePause is short until the target has passed, and then saves CPU time.
func probePause(began time.Time) time.Duration {
	if time.Since(began) < 2*noticeTarget {
		return 250 * time.Millisecond
	}
	return 5 * time.Second
}

// probeReadiness asks until ctx ends, and says from when the victim stayed unready.
func probeReadiness(ctx context.Context, c *cluster, began time.Time) string {
	const isReady = "b3 was still ready (**missed**)."
	result := isReady
	for base.Sleep(ctx, probePause(began)) == nil {
		status, answer, err := c.api(victim).Send(ctx, http.MethodGet, "/readyz", nil)
		after := time.Since(began)
		switch {
		case err != nil: // The broker has said nothing.
		case status == http.StatusOK:
			result = isReady
		case result == isReady:
			result = fmt.Sprintf("b3 was unready after %.1f s (%s): %s", after.Seconds(), metIf(after <= noticeTarget), strings.TrimSpace(answer))
		}
	}
	return result
}

// probeLogins tries until ctx ends, and says from when the victim always refused the deleted user.
func probeLogins(ctx context.Context, c *cluster, began time.Time) string {
	const noRefusal = "b3 did not refuse the deleted user (**missed**)"
	result, admissions := noRefusal, 0
	for ctx.Err() == nil {
		asked := time.Now()
		err := logInAsFormerUser(c)
		after := time.Since(began)
		switch {
		case err == nil:
			result = noRefusal
			admissions++
		case result == noRefusal && time.Since(asked) < loginTime: // The library reports a timeout as a refusal.
			result = fmt.Sprintf("b3 refused the deleted user after %.1f s (%s): %v", after.Seconds(), metIf(after <= noticeTarget), err)
		}
		_ = base.Sleep(ctx, probePause(began)) // The loop's condition sees the end.
	}
	return fmt.Sprintf("%s. It admitted that user %d times after the deletion.", result, admissions)
}

// awaitReturn waits until the victim is ready and well, and then lets it serve clients.
func awaitReturn(t *testing.T, c *cluster) {
	began := time.Now()
	wait.Within(t, 5*time.Minute, "b3 to be ready", func() error { return c.api(victim).Get(t.Context(), "/readyz", nil) })
	ready := time.Since(began)
	wait.Within(t, 5*time.Minute, "b3 to be well", func() error {
		view, err := c.view(t.Context(), victim)
		if err != nil {
			return err
		}
		if health := view.Brokers[victim].Health; health != nil {
			return errors.New(health.Describe(nameOf(victim)))
		}
		return nil
	})
	fmt.Printf("After the hang, b3 was ready in %.1f s, and well in %.1f s.\n", ready.Seconds(), time.Since(began).Seconds())
	if logInAsFormerUser(c) == nil {
		t.Error("b3 admits the deleted user after its return, want a refusal")
	}
	url := c.URLs()[victim]
	l := startLoad(t, loadConfig{urls: []string{url}, declareAt: url, rate: lightRate, declarers: 1})
	testsupport.Must(t, l.verify())
	if nacks := l.nacks.Load(); nacks > 0 {
		t.Errorf("b3 nacked %d messages after its return, want none", nacks)
	}
	l.stop()
}
