package serve

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// SalvageCommand returns the command "salvage".
func SalvageCommand() *cli.Command {
	return &cli.Command{
		Name:      "salvage",
		Usage:     "save the messages that a lost site's standby never got",
		ArgsUsage: "FILE",
		Description: `Reads the data directories of the lost site's stopped brokers. FILE becomes a backup
of the messages that never reached the promoted standby, and that still
wait in their queues. Give as many directories as you have: each group comes from
the one that has most of it. The end of a stream becomes the stream NAME.salvaged.

--url must name the promoted site, unless one of the brokers has already stopped
because of the promotion.

Examples:
   mirrormq salvage --data /mnt/b1 --data /mnt/b2 --url admin:secret@standby1 rest.backup
   mirrormq restore --append --url admin:secret@standby1 rest.backup`,
		Flags: api.Flags(
			&cli.StringSliceFlag{Name: "data", Usage: "a stopped broker's data directory `DIR`; may be repeated"},
			&cli.StringSliceFlag{Name: "name", Usage: "the broker's `NAME`, if its data directory doesn't record it; one for each --data"},
		),
		Action: cmdline.WithArgument("a file for the backup", salvage),
	}
}

func salvage(c *cli.Context, path string) error {
	var survivors []*broker.Survivor
	directories, names := c.StringSlice("data"), c.StringSlice("name")
	if len(names) == 0 {
		names = make([]string, len(directories))
	}
	if len(names) != len(directories) {
		return exit.Usagef("give one --name for each --data, in the same order")
	}
	for i, data := range directories {
		s, err := openSurvivor(broker.ReadSurvivor, data, names[i])
		if err != nil {
			return err
		}
		defer func() { _ = s.Close() }()
		survivors = append(survivors, s)
	}
	if len(survivors) == 0 {
		return exit.Usagef("needs --data DIR, the data directory of a stopped broker of the lost site")
	}
	takeover, err := findTakeover(c, survivors)
	if err != nil {
		return err
	}
	var found broker.Salvaged
	err = files.WriteAtomically(path, func(w io.Writer) (err error) {
		out := bufio.NewWriterSize(w, 256<<10)
		found, err = broker.Salvage(survivors, takeover, out)
		return errors.Join(err, out.Flush())
	})
	if err != nil {
		return err
	}
	if len(found.Unread) > 0 {
		ui.Say(c, "warning: no directory has a replica of %s: add another broker's --data", groupsNamed(found.Unread))
	}
	for _, stream := range found.Streams {
		ui.Say(c, "the stream %s has the last messages of its original, with their offsets", ui.VisibleCell(stream))
	}
	ui.Say(c, "The backup has no bindings and no retained messages.")
	if since := takeover.CompleteUpTo; !since.IsZero() { // Nothing has crossed from a cluster that is newer than the promotion.
		ui.Say(c, "Messages that have changed their queue or group since %s will come twice.", since.Local().Format(time.DateTime))
	}
	return ui.Report(c, found, "%s: %s in %s; add them once, with mirrormq restore --append", path, ui.Plural(found.Messages, "message"), ui.Plural(found.Queues, "queue"))
}

func findTakeover(c *cli.Context, survivors []*broker.Survivor) (*broker.Takeover, error) {
	for _, s := range survivors {
		recorded, err := s.Takeover()
		if err != nil {
			return nil, err
		}
		if recorded != nil {
			return withEnds(c, recorded), nil
		}
	}
	return askForTakeover(c, survivors[0].ID, survivors[0].Broker)
}

// withEnds completes a record of release 0.6.0, if the operator has named the promoted site. Such a record lacks the
// ends of the standby's logs, so a salvage would also save the messages that crossed after the cut.
func withEnds(c *cli.Context, recorded *broker.Takeover) *broker.Takeover {
	isNamed := c.IsSet("url") || c.IsSet("api")
	if len(recorded.Groups) > 0 || !isNamed {
		return recorded
	}
	if whole, err := askForTakeover(c, recorded.From, ""); err == nil {
		return whole
	}
	return recorded // It costs duplicates, but no message.
}

// askForTakeover asks the promoted site how it has replaced a cluster. An error calls that cluster by a broker's name.
func askForTakeover(c *cli.Context, cluster uint64, name string) (*broker.Takeover, error) {
	var promoted apitypes.Cluster
	if err := api.Call(c, http.MethodGet, "cluster", nil, &promoted); err != nil {
		return nil, fmt.Errorf("asking the promoted site how much it has: %w", err)
	}
	i := slices.IndexFunc(promoted.Takeovers, func(t broker.Takeover) bool { return t.From == cluster })
	if i < 0 {
		return nil, exit.Errorf(exit.Refused, "name the promoted site with --url", "the cluster of %s has not taken over from the cluster of %s", promoted.Name, name)
	}
	return &promoted.Takeovers[i], nil
}
