package bench

import (
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"
)

// UnusedFlagError is returned when a flag would change none of the chosen scenarios.
type UnusedFlagError struct{ Flag, Scenarios string }

func (e *UnusedFlagError) Error() string {
	return fmt.Sprintf("--%s has no effect with --scenario %s", e.Flag, e.Scenarios)
}

// scenarioFlagNames returns the flags of compare that modify scenarios.
func scenarioFlagNames() (names []string) {
	for _, flag := range scenarioFlags(nil) {
		names = append(names, flag.Names()[0])
	}
	return append(names, "brokers", "delay", "connections", "patterns")
}

// uses reports whether one of scenarioFlagNames has an effect on the scenario.
func (s *Scenario) uses(flag string) bool {
	among := func(flags ...string) bool { return slices.Contains(flags, flag) }
	switch {
	case flag == "brokers":
		return true
	case flag == "patterns":
		return s.Patterns
	case flag == "connections":
		return s.Connections > 0
	case s.Distance > 0:
		return false
	case flag == "delay":
		return true
	case flag == "driver":
		return !s.Patterns && !s.AMQP10 && s.MQTT == 0
	case s.Patterns:
		return among("warm-up", "duration", "size", "queue-type", "ack-quorum", "transient", "drain")
	case s.Connections > 0:
		return among("warm-up", "duration", "queues", "queue-type", "ack-quorum", "drain")
	case among("warm-up", "duration"):
		return !s.Backlog
	case among("prefetch", "ack-every"):
		return s.Consumers > 0
	}
	return true
}

// checkUse returns an UnusedFlagError if no scenario uses a flag that was given. For the flags that say how a whole
// series of comparisons is measured, it only prints a note.
func checkUse(c *cli.Context, scenarios []Named) error {
	for _, flag := range scenarioFlagNames() {
		if !c.IsSet(flag) || slices.ContainsFunc(scenarios, func(s Named) bool { return s.uses(flag) }) {
			continue
		}
		unused := &UnusedFlagError{flag, c.String("scenario")}
		if !slices.Contains([]string{"driver", "warm-up", "duration"}, flag) {
			return unused
		}
		if _, err := fmt.Fprintln(c.App.ErrWriter, "bench compare: note:", unused); err != nil {
			return err
		}
	}
	return nil
}
