package stompclients

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// scene checks one part of the manual. In its texts, § stands for a name that no other visit uses.
type scene struct {
	name string
	play func(*visit)
}

var scenes = slices.Concat(destinationScenes, messageScenes, refusalScenes)

func (s scene) event() stage.Event { return stage.Event("STOMP's tourist: " + s.name) }

func sceneEvents() (events []stage.Event) {
	for _, s := range scenes {
		events = append(events, s.event())
	}
	return events
}

// tour repeats each scene until no fault interrupts it. So a scene that never ends fails the phase Calm.
func tour(a *stage.Actor) {
	next := a.IntN(len(scenes))
	for visits := 1; a.Working(); visits++ {
		s := scenes[next%len(scenes)]
		v := &visit{Actor: a, name: fmt.Sprint("stomp-tour", visits), scene: s.name, home: stage.Pick(a, a.Brokers)}
		v.mayMeetFaults = a.Phase() < stage.Calm
		a.Tell("plays %q as %s", s.name, v.name)
		s.play(v)
		for _, l := range v.links {
			l.close()
		}
		if !v.isOver {
			a.Reach(s.event())
			a.Progress()
			next++
		}
		a.Rest(100*time.Millisecond, 900*time.Millisecond)
	}
}

// visit is one attempt of a scene. After the first unexpected event, all its steps do nothing.
type visit struct {
	*stage.Actor
	name, scene   string
	home          stage.Broker // gets the connections, and the requests to the HTTP API
	links         []*link
	mayMeetFaults bool
	isOver        bool
}

func (v *visit) fill(text string) string { return strings.ReplaceAll(text, "§", v.name) }

// interrupt ends the visit for a reason that a fault or a socket's misbehaviour may have.
func (v *visit) interrupt(format string, args ...any) {
	if !v.isOver {
		v.Tell("abandons the scene: %s", fmt.Sprintf(format, args...))
	}
	v.isOver = true
}

// demand fails the run, unless the condition holds.
func (v *visit) demand(condition bool, format string, args ...any) {
	if !condition && !v.isOver {
		v.Failf("in the scene %q: %s", v.scene, fmt.Sprintf(format, args...))
		v.isOver = true
	}
}

func (v *visit) api(method, path string, answer any) {
	if v.isOver {
		return
	}
	if err := v.APIAt(v.home, method, v.fill(path), nil, answer); err != nil {
		v.interrupt("%v", err)
	}
}
