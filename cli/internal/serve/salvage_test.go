package serve

import (
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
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
