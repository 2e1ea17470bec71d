package serve

import (
	"path/filepath"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestASalvageAsksForTheEndsThatAnOldRecordLacks(t *testing.T) {
	promoted := clitest.FakeAPI(t, map[string]string{"/api/cluster": `{"takeovers": [{"from_cluster": "7", "groups": [{}, {}]}]}`})
	for cluster, want := range map[uint64]int{7: 2, 8: 0} {
		command := &cli.Command{Name: "salvage", Flags: api.Flags(), Action: func(c *cli.Context) error {
			if got := withEnds(c, &broker.Takeover{From: cluster}); got.From != cluster || len(got.Groups) != want {
				t.Errorf("the salvage of cluster %d goes by %+v, want the ends of %d groups", cluster, got, want)
			}
			return nil
		}}
		app := &cli.App{Commands: []*cli.Command{command}}
		testsupport.Must(t, cmdline.Run(t.Context(), app, []string{"mirrormq", "salvage", "--api", promoted}))
	}
}

func TestASalvageTakesANameForEachDataDirectory(t *testing.T) {
	data := stoppedCluster(t)
	unrelated := clitest.FakeAPI(t, map[string]string{"/api/cluster": `{"name": "s1"}`})
	salvage := func(names ...string) clitest.Result {
		line := []string{"salvage", "--api", unrelated, "--data", data[1], "--data", data[2]}
		for _, name := range names {
			line = append(line, "--name", name)
		}
		return clitest.Run(t, "", append(line, filepath.Join(t.TempDir(), "rest.backup"))...)
	}
	salvage("b2").Want(t, exit.Usage, "one --name for each --data")
	salvage("b2", "b9").Want(t, exit.Failure, "b9")
	salvage("b2", "b3").Want(t, exit.Refused, "has not taken over from the cluster of b2")
}
