package serve

import (
	"io"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAPassedFlagReplacesTheClustersOwn(t *testing.T) {
	var args []string
	command := ClusterCommand()
	command.Action = func(c *cli.Context) (err error) {
		args, err = withPassedFlags(c, []string{"--name", "b1", "--mqtt", "127.0.0.1:1", "--groups", "3"})
		return err
	}
	app := &cli.App{Commands: []*cli.Command{command}, ErrWriter: io.Discard}
	testsupport.Must(t, cmdline.Run(t.Context(), app, strings.Fields("mirrormq cluster --groups 3 -- --mqtt=- --fsync never")))
	if got, want := strings.Join(args, " "), "serve --name b1 --groups 3 --mqtt=- --fsync never"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
