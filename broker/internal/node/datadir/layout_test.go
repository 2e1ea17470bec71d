package datadir

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/host/files"
)

func TestADataDirectoryKeepsItsGroupsAndCopies(t *testing.T) {
	five := []string{"b1", "b2", "b3", "b4", "b5"}
	for _, c := range []struct {
		what, file       string
		config           placement.LayoutConfig
		logged           int
		groups, replicas int
		// The expected error, and the expected warning about an ignored flag.
		refusal, ignored string
	}{
		{what: "a new directory", config: placement.LayoutConfig{Cluster: five}, logged: -1, groups: 5, replicas: 3},
		{what: "a new directory, two brokers", config: placement.LayoutConfig{Cluster: []string{"b1", "b2"}}, logged: -1, groups: 3, replicas: 2},
		{what: "a new directory, standalone", logged: -1, groups: 1, replicas: 1},
		{what: "explicit groups and replicas", config: placement.LayoutConfig{Cluster: five, Groups: 4, Replicas: 5}, logged: -1, groups: 4, replicas: 5},
		{what: "stored groups and replicas", file: "b1\nb2\nb3\nb4\nb5\ncopies 2\ngroups 6\n", config: placement.LayoutConfig{Cluster: five}, logged: 6, groups: 6, replicas: 2},
		{what: "old file format", file: "b1\nb2\nb3\nb4\nb5\n", config: placement.LayoutConfig{Cluster: five}, logged: 4, groups: 4, replicas: 5},
		{what: "old file format, standalone", file: "alone\n", logged: 0, groups: 1, replicas: 1},
		{what: "more groups are requested, which the topology adds later", file: "alone\ncopies 1\ngroups 2\n", config: placement.LayoutConfig{Groups: 5}, logged: 2, groups: 2, replicas: 1},
		{what: "flags changed while the log is empty", file: "b1\nb2\nb3\nb4\nb5\ncopies 3\ngroups 6\n", config: placement.LayoutConfig{Cluster: five, Replicas: 5, Groups: 2}, logged: -1, groups: 2, replicas: 5},
		{what: "fewer groups", file: "alone\ncopies 1\ngroups 2\n", config: placement.LayoutConfig{Groups: 1}, logged: 2, groups: 2, replicas: 1, ignored: "flag=--groups given=1 \"in force\"=2"},
		{what: "a different number of replicas", file: "b1\nb2\nb3\nb4\nb5\ncopies 3\ngroups 6\n", config: placement.LayoutConfig{Cluster: five, Replicas: 5}, logged: 6, groups: 6, replicas: 3, ignored: "flag=--copies given=5 \"in force\"=3"},
		{what: "data of a cluster with different brokers", file: "b1\nb2\ncopies 2\ngroups 1\n", config: placement.LayoutConfig{Cluster: five}, logged: 1, refusal: "a cluster of b1, b2, not to one of b1, b2, b3, b4, b5: start the broker with the --cluster that it had"},
		{what: "standalone data started with --cluster", file: "alone\ncopies 1\ngroups 1\n", config: placement.LayoutConfig{Cluster: five}, logged: 1, refusal: "the data belong to a standalone broker"},
		{what: "cluster data started without --cluster", file: "b1\nb2\ncopies 2\ngroups 1\n", logged: 1, refusal: "a cluster of b1, b2: start the broker with that --cluster"},
	} {
		data := Directory{Files: files.OS, Path: t.TempDir()}
		c.config.Self = "b1"
		if c.file != "" {
			if err := os.WriteFile(data.pathOf(membersFile), []byte(c.file), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var logs strings.Builder
		logger := slog.New(slog.NewTextHandler(&logs, nil))
		m, err := OpenLayout(data, c.config, 7, c.logged, logger)
		switch {
		case c.refusal != "":
			if err == nil || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s: OpenLayout returned %v, want an error with %q", c.what, err, c.refusal)
			}
			continue
		case err != nil:
			t.Errorf("%s: unexpected error: %v", c.what, err)
			continue
		case m.Groups() != c.groups || m.Replicas() != c.replicas:
			t.Errorf("%s: %d groups, %d replicas, want %d and %d", c.what, m.Groups(), m.Replicas(), c.groups, c.replicas)
		}
		if (c.ignored == "" && logs.Len() > 0) || !strings.Contains(logs.String(), c.ignored) {
			t.Errorf("%s: the log has %q, want %q", c.what, logs.String(), c.ignored)
		}
		// The next start finds the same numbers.
		c.config.Groups, c.config.Replicas = 0, 0
		if again, err := OpenLayout(data, c.config, 7, max(c.logged, 0), logger); err != nil || again.Groups() != c.groups || again.Replicas() != c.replicas {
			t.Errorf("%s, reopened: the layout is %+v, %v; want the same groups and replicas", c.what, again, err)
		}
	}
}
