package bench

import (
	"testing"

	"github.com/urfave/cli/v2"
)

func TestAMetricIsFoundByItsWholeName(t *testing.T) {
	text := "# HELP n_count is not it\nn_count_total 7\nn_count{of=\"x\"} 8\nn_count 1.5e+03\n"
	if got := metric(text, "n_count"); got != 1500 {
		t.Errorf("metric n_count is %d, want 1500", got)
	}
	if got := metric(text, "n"); got != -1 {
		t.Errorf("the missing metric n is %d, want -1", got)
	}
}

func TestIndexOfParsesBrokerNames(t *testing.T) {
	for name, want := range map[string]int{"b1": 0, "b3": 2, "b4": -1, "b0": -1, "": -1, "x": -1} {
		if got, err := indexOf(name, 3); got != want && (want >= 0 || err == nil) {
			t.Errorf("indexOf(%q) = %d, %v, want %d (negative means an error)", name, got, err, want)
		}
	}
}

// scenarios returns the result of scenariosOf for a command line with these arguments.
func scenarios(t *testing.T, arguments ...string) ([]Named, error) {
	t.Helper()
	var got []Named
	command := compareCommand("./mirrormq")
	command.Action = func(c *cli.Context) (err error) {
		got, err = scenariosOf(c)
		return err
	}
	app := &cli.App{Commands: []*cli.Command{command}}
	return got, app.RunContext(t.Context(), append([]string{"bench", "compare"}, arguments...))
}

func TestNamedScenariosAreValidAndUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, n := range Scenarios() {
		if seen[n.Name] || n.What == "" || n.Brokers < 1 {
			t.Errorf("the scenario is %+v, want a unique name, a description and at least one broker", n)
		}
		seen[n.Name] = true
		if _, err := newRun(n.Scenario); err != nil {
			t.Errorf("scenario %s is invalid: %v", n.Name, err)
		}
	}
}

func TestUnsetFlagsKeepScenarioDefaults(t *testing.T) {
	got, err := scenarios(t, "--scenario", "cluster,steady", "--size", "100-200", "--window", "7", "--brokers", "5", "--rate", "12")
	if err != nil || len(got) != 2 {
		t.Fatalf("got %+v, %v, want two scenarios", got, err)
	}
	s := got[0]
	if s.Sizes.String() != "100-200" || s.Window != 7 || s.Brokers != 5 || s.Rate != 12 {
		t.Errorf("the scenario is %+v, want size 100-200, window 7, 5 brokers and rate 12", s)
	}
	if s.Prefetch != 500 || s.Publishers != 2 || s.QueueType != "quorum" {
		t.Errorf("a field changed although its flag was not set: %+v", s)
	}
	if want := " (changed: size 100-200, window 7, rate 12, brokers 5)"; s.What != Scenarios()[1].What+want {
		t.Errorf("the description is %q, want the original followed by %q", s.What, want)
	}
}
