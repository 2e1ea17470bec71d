package migration

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// This file decides on the steps. It reads no clock, and does no I/O. "The leaving side" is the old
// broker, or this cluster on the way back.

const (
	// unknownClients stands for the number of clients if no list of connections is available.
	unknownClients = -1
	// emptyReadings is how many readings in a row must find the leaving side empty.
	emptyReadings = 3
)

// position is the part of the record that says where a migration is.
type position struct {
	Step           string `json:"step"`
	Phase          string `json:"phase,omitempty"` // of the step finish
	Back           bool   `json:"back,omitempty"`
	DrainRequested bool   `json:"drain_requested,omitempty"`
	// Forced makes the step finish ignore clients, and the messages that no bridge can take. It makes the
	// step cancel go on although the old broker stays locked.
	Forced bool `json:"forced,omitempty"`
	// Links is set while the old broker runs links that the finish will take over. See handover.go.
	Links bool `json:"links,omitempty"`
}

func (p position) mode() mode {
	// A drain would starve the old broker's shovels for as long as the migration waits for the finish.
	bridges := p.Step == apitypes.StepMake || p.Step == apitypes.StepBridge || (p.Step == apitypes.StepReady && p.Links && !p.DrainRequested)
	return mode{back: p.Back, drain: !bridges, last: p.Step == apitypes.StepFinish && !p.Links}
}

// isEnding reports whether the migration has passed the point from which it can turn back.
func (p position) isEnding() bool {
	return p.Step == apitypes.StepFinish || p.Step == apitypes.StepDone || p.Step == apitypes.StepCancel
}

// The requests that change a position.
const (
	requestDrain   = "drain"
	requestFinish  = "finish"
	requestBack    = "back"
	requestForward = "forward"
)

// after returns the position that follows a user's request. A repeated request changes nothing.
func (p position) after(request string, force bool) (position, error) {
	turns := request == requestBack || request == requestForward
	switch {
	case p.Step == apitypes.StepCancel:
		return p, errors.New("the migration is being cancelled")
	case turns && p.Back == (request == requestBack):
	case turns && p.isEnding():
		return p, errors.New("the migration can't change its direction after the request to finish")
	case turns && p.Step == apitypes.StepMake:
		p = position{Step: apitypes.StepMake, Back: !p.Back}
	case turns:
		p = position{Step: apitypes.StepBridge, Back: !p.Back}
	case p.Step == apitypes.StepDone:
	case request == requestDrain:
		p.DrainRequested = true
		if p.Step == apitypes.StepBridge {
			p.Step = apitypes.StepDrain
		}
	case p.Step == apitypes.StepMake:
		return p, errors.New("the definitions are not copied yet: wait for the step bridge, or cancel the migration")
	default:
		p.Step, p.Forced = apitypes.StepFinish, p.Forced || force
	}
	return p, nil
}

// facts describes the leaving side. Each time is the start of a reading.
type facts struct {
	clients  int    // or unknownClients
	links    bool   // the side runs links that the finish will take over; they don't count as clients
	obstacle string // see survey.obstacle
	surveyed time.Time
	// counted is the time of the oldest count of messages. It is zero if a count is unknown.
	counted time.Time
	// passed is the number of messages that have left the side so far.
	passed uint64
	// movable describes ready messages that a bridge is about to take, and remaining describes any
	// messages. Each is "" if there are no such messages.
	movable, remaining string
	// consumed describes a queue with a consumer, which may hold unacked messages, or is "".
	consumed string
	// uncounted says why the field counted is zero.
	uncounted string
}

// watch remembers for how long the leaving side has been without clients and without messages. It
// belongs to one mode of the bridges.
type watch struct {
	began      time.Time // Older readings don't count.
	quietSince time.Time // zero while there are clients
	emptySince time.Time // zero while there are messages
	lastEmpty  time.Time
	readings   int // since emptySince
	passed     uint64
}

// next returns the position that follows from new facts, and says what that position waits for.
func (w *watch) next(p position, f facts, quiet time.Duration) (next position, waiting string) {
	if f.clients != 0 {
		w.quietSince = time.Time{}
	} else if w.quietSince.IsZero() {
		w.quietSince = f.surveyed
	}
	if f.clients != unknownClients {
		p.Links = f.links
	}
	switch {
	case p.Step == apitypes.StepFinish:
		return w.nextInFinish(p, f, quiet)
	case p.DrainRequested:
	case f.clients > 0:
		p.Step = apitypes.StepBridge
		return p, clientsRemain(f.clients, p.Back)
	case f.clients == unknownClients:
		w.emptySince = time.Time{}
		return p, "the clients of " + leavingSide(p.Back) + " are unknown: request the drain when they have moved"
	case p.Step == apitypes.StepBridge && f.surveyed.Sub(w.quietSince) < quiet:
		return p, fmt.Sprintf("%s must stay without clients for %v", leavingSide(p.Back), quiet)
	}
	if p.Links && f.clients == 0 {
		p.Step = apitypes.StepReady
		return p, cmp.Or(f.obstacle, "the old broker runs shovels or federation links: the finish takes them over, and then drains it")
	}
	if p.Step == apitypes.StepBridge {
		p.Step = apitypes.StepDrain
		return p, ""
	}
	switch waiting, known := w.compare(f); {
	case !known:
		return p, waiting
	case waiting != "":
		p.Step = apitypes.StepDrain
		return p, waiting
	case p.Step == apitypes.StepReady, w.isEmptyFor(quiet):
		p.Step = apitypes.StepReady
		return p, ""
	}
	p.Step = apitypes.StepCompare
	return p, mustStayEmpty(p.Back, quiet)
}

// nextInFinish ends the last drain. It waits for the quiet time, because the statistics of the leaving
// side are several seconds old.
func (w *watch) nextInFinish(p position, f facts, quiet time.Duration) (next position, waiting string) {
	if p.Forced {
		f.clients, f.passed, f.remaining = 0, w.passed, f.movable
	} else {
		f.remaining = cmp.Or(f.remaining, f.consumed)
		if w.quietSince.After(w.began) {
			w.began = w.quietSince // The last client has returned its unacked messages after the older counts.
		}
	}
	switch waiting, _ = w.compare(f); {
	case f.clients > 0:
		w.emptySince = time.Time{}
		return p, clientsRemain(f.clients, p.Back)
	case waiting != "":
		return p, waiting
	case !w.isEmptyFor(quiet) && !p.Forced:
		return p, mustStayEmpty(p.Back, quiet)
	}
	p.Phase = phaseCleanUp
	return p, ""
}

// compare counts the readings that find the leaving side empty. It returns "" if the latest reading
// did so. A side on which messages keep arriving is not empty, even if every count is 0.
func (w *watch) compare(f facts) (waiting string, known bool) {
	hasPassed := f.passed != w.passed
	w.passed = f.passed
	switch {
	case f.uncounted != "":
		waiting = f.uncounted
	case f.counted.Before(w.began):
		waiting = "the queues are being counted"
	case f.remaining != "":
		waiting, known = f.remaining, true
	case hasPassed:
		waiting, known = "messages are still passing", true
	case w.emptySince.IsZero():
		w.emptySince, w.lastEmpty, w.readings = f.counted, f.counted, 1
		return "", true
	default:
		if f.counted.After(w.lastEmpty) {
			w.lastEmpty, w.readings = f.counted, w.readings+1
		}
		return "", true
	}
	w.emptySince = time.Time{}
	return waiting, known
}

// isEmptyFor reports whether enough readings have found the leaving side empty. REQUIRES: the latest did so.
func (w *watch) isEmptyFor(quiet time.Duration) bool {
	return w.readings >= emptyReadings && w.lastEmpty.Sub(w.emptySince) >= quiet
}

func mustStayEmpty(back bool, quiet time.Duration) string {
	return fmt.Sprintf("%s must stay without messages for %v", leavingSide(back), quiet)
}

func leavingSide(back bool) string {
	if back {
		return "this cluster"
	}
	return "the old broker"
}

func clientsRemain(clients int, back bool) string {
	return fmt.Sprintf("%s still has %s", leavingSide(back), base.Plural(clients, "client"))
}
