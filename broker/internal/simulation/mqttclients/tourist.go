package mqttclients

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// scene checks one part of the manual. In its texts, @ stands for a name that no other visit uses.
type scene struct {
	name string
	play func(*visit)
	// isFragile says that a fault may change the answers, because it may delay, double or cause a will.
	isFragile bool
}

var scenes = slices.Concat(messageScenes, sessionScenes, willScenes, refusalScenes)

func (s scene) event() stage.Event { return stage.Event("MQTT's tourist: " + s.name) }

func sceneEvents() (events []stage.Event) {
	for _, s := range scenes {
		events = append(events, s.event())
	}
	return events
}

// tour repeats each scene until no fault interrupts it. So a scene that never ends fails the phase Calm.
func tour(a *stage.Actor) {
	d := &dialer{Actor: a}
	defer d.goroutines.Wait()
	next := a.IntN(len(scenes))
	for visits := 1; a.Working(); visits++ {
		s := scenes[next%len(scenes)]
		v := &visit{dialer: d, name: fmt.Sprintf("tour%d", visits), faults: a.Faults()}
		if v.play(s) {
			a.Reach(s.event())
			a.Progress()
			next++
		}
		a.Rest(50*time.Millisecond, 400*time.Millisecond)
	}
}

// visit is one attempt of a scene. After the first unexpected event, all its steps do nothing.
type visit struct {
	*dialer
	name   string
	faults int // the faults before the visit
	// home is the broker of the first connection. Requests to the HTTP API go there too.
	home   *stage.Broker
	links  []*link
	upshot string // the unexpected event; "" until then
	broken bool   // no fault explains it
}

// play reports whether the scene has reached its end.
func (v *visit) play(s scene) bool {
	v.Tell("plays %q as %s", s.name, v.name)
	beganInCalm := v.Phase() >= stage.Calm
	s.play(v)
	for _, l := range v.links {
		l.close()
	}
	isExcused := s.isFragile && !beganInCalm && v.Faults() > 0
	switch {
	case v.broken && !isExcused:
		v.Failf("in the scene %q: %s", s.name, v.upshot)
	case v.isOver():
		v.Tell("abandons the scene: %s", v.upshot)
	}
	return !v.isOver()
}

func (v *visit) isOver() bool { return v.upshot != "" || v.Context().Err() != nil }

func (v *visit) fill(text string) string { return strings.ReplaceAll(text, "@", v.name) }

// interrupt ends the visit for a reason that a fault may have.
func (v *visit) interrupt(format string, args ...any) {
	if !v.isOver() {
		v.upshot = fmt.Sprintf(format, args...)
	}
}

// demand ends the visit as a failure, unless the condition holds.
func (v *visit) demand(condition bool, format string, args ...any) {
	if !condition && !v.isOver() {
		v.interrupt(format, args...)
		v.broken = true
	}
}

func (v *visit) wait(d time.Duration) {
	if !v.isOver() {
		v.Rest(d, d)
	}
}

// api sends a request whose body is a JSON text, or "". REQUIRES: the visit has dialed.
func (v *visit) api(method, path, body string, answer any) {
	if v.isOver() {
		return
	}
	var content any
	if body != "" {
		content = json.RawMessage(v.fill(body))
	}
	if err := v.APIAt(*v.home, method, v.fill(path), content, answer); err != nil {
		v.interrupt("%v", err)
	}
}
