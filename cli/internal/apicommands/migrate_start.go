package apicommands

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// oldBrokerURLs returns the URLs of --from, followed by those of --from-api.
func oldBrokerURLs(c *cli.Context) (urls []*url.URL, err error) {
	if c.IsSet("from") {
		if urls, err = parseURLs("from", c.String("from"), "amqp", "amqps"); err != nil {
			return nil, err
		}
	}
	if !c.IsSet("from-api") || c.String("from-api") == apitypes.NoAPI {
		return urls, nil
	}
	address := c.String("from-api")
	if before, page, found := strings.Cut(address, "/#/"); found && !strings.Contains(page, "@") {
		address = before // The URL was copied from a browser that showed the management UI.
	}
	management, err := parseURLs("from-api", address, "https", "http")
	return append(urls, management...), err
}

// migrationSource returns the description of the old broker that the flags give.
func migrationSource(c *cli.Context) (*apitypes.MigrationSource, error) {
	urls, err := oldBrokerURLs(c)
	if err != nil {
		return nil, err
	}
	if err := addPasswords(c, "from", urls); err != nil {
		return nil, err
	}
	source := &apitypes.MigrationSource{Vhosts: c.StringSlice("vhost"), Ordered: c.StringSlice("ordered"), Queues: c.StringSlice("queue")}
	if c.IsSet("quiet-time") {
		source.QuietMillis = int(c.Duration("quiet-time").Milliseconds())
	}
	if c.IsSet("definitions") || c.IsSet("queue") {
		source.API = apitypes.NoAPI
	}
	for _, u := range urls {
		if strings.HasPrefix(u.Scheme, "amqp") {
			source.URIs = append(source.URIs, u.String())
		} else {
			source.API = strings.TrimPrefix(source.API+","+u.String(), ",")
		}
	}
	if c.IsSet("definitions") {
		source.Definitions, err = readOldDefinitions(c)
	}
	return source, err
}

func readOldDefinitions(c *cli.Context) (json.RawMessage, error) {
	read := func(r io.Reader) ([]byte, error) { return savedtext.Read(r, api.MaxAnswer) }
	text, err := files.ReadInput(c, c.String("definitions"), read)
	if err != nil {
		return nil, err
	}
	var definitions json.RawMessage
	if err := json.Unmarshal(text, &definitions); err != nil {
		return nil, exit.Errorf(exit.Usage, "write the file with: rabbitmqctl export_definitions FILE", "--definitions %s is not JSON: %w", c.String("definitions"), err)
	}
	return definitions, nil
}

// oldAddress returns the HOST:PORT of the old broker.
func oldAddress(old apitypes.OldBroker) string {
	u, err := url.Parse(cmp.Or(old.URI, old.API))
	if err != nil {
		return "the old broker"
	}
	return u.Host
}

// isSameOldBroker reports whether --from or --from-api names the source of a migration.
func isSameOldBroker(c *cli.Context, m *apitypes.Migration) bool {
	given, _ := oldBrokerURLs(c) // An invalid URL names no broker.
	return slices.ContainsFunc([]string{m.OldBroker.URI, m.OldBroker.API}, func(address string) bool {
		known, err := url.Parse(address)
		return err == nil && slices.ContainsFunc(given, func(u *url.URL) bool {
			return strings.EqualFold(u.Hostname(), known.Hostname()) && (u.Port() == known.Port() || u.Port() == "" || known.Port() == "")
		})
	})
}

// look asks the cluster for its report on the old broker.
func look(c *cli.Context, source *apitypes.MigrationSource) (*apitypes.MigrationReport, error) {
	report := &apitypes.MigrationReport{}
	err := api.Call(c, http.MethodPost, "migration/look", source, report)
	return report, exit.IfNotFound(err, "--to must name MirrorMQ, and --from the old broker", "the destination can't run a migration")
}

// dryRun prints the report. It fails if the report has a blocker.
func dryRun(c *cli.Context) error {
	source, err := migrationSource(c)
	if err != nil {
		return err
	}
	var report *apitypes.MigrationReport
	ask := func() (err error) {
		report, err = look(c, source)
		return err
	}
	if !namesDestination(c) {
		err = withTrialBroker(c, ask)
	} else if err = useDestination(c); err == nil {
		err = ask()
	}
	switch {
	case err != nil:
		return err
	case c.Bool("json"):
		err = ui.PrintJSON(c.App.Writer, report)
	default:
		err = printReport(c.App.Writer, report)
	}
	if err != nil || report.Has(apitypes.FindingBlocker) {
		return cmp.Or(err, errBlocked())
	}
	if !c.Bool("json") {
		ui.Say(c, "This dry run has changed nothing. To start, omit --dry-run, and name the cluster with --to.")
	}
	return nil
}

func errBlocked() error {
	return exit.Errorf(exit.Failure, "do what the report says, and run the command again", "the report has a blocker, so the migration can't start")
}

// startMigration shows the report and starts the migration. If a migration runs already, it only
// renews the credentials. The argument is the cluster's migration, or nil.
func startMigration(c *cli.Context, m *apitypes.Migration) error {
	if m != nil && isFinishedAlready(c, m) {
		ui.Say(c, "This migration was finished before. To start anew, first forget it with --cancel.")
		return nil
	}
	source, err := migrationSource(c)
	if err != nil {
		return err
	}
	if m == nil || m.Step == apitypes.StepDone {
		if err := approveStart(c, source); err != nil {
			return err
		}
	} else if isSameOldBroker(c, m) {
		ui.Say(c, "The migration runs already, with the options of its start.")
	}
	return api.Call(c, http.MethodPut, "migration", source, &apitypes.Migration{})
}

// isFinishedAlready reports whether m has done, or is just finishing, all that the flags ask for.
// Then typing the command again must not start a second migration.
func isFinishedAlready(c *cli.Context, m *apitypes.Migration) bool {
	isNewVhost := func(vhost string) bool { return !slices.Contains(m.Vhosts, vhost) }
	isNewQueue := func(name string) bool { return !hasQueue(m, name) }
	asksForMore := slices.ContainsFunc(c.StringSlice("vhost"), isNewVhost) || slices.ContainsFunc(c.StringSlice("queue"), isNewQueue) ||
		(m.SomeVhosts && !c.IsSet("vhost")) || (m.OldBroker.URI == "" && c.IsSet("from"))
	ended := m.Step == apitypes.StepFinish || (m.Step == apitypes.StepDone && !m.Back)
	return ended && isSameOldBroker(c, m) && !asksForMore
}

// approveStart prints the report. It returns nil if nothing blocks the migration, and if the user
// accepts that something is left out.
func approveStart(c *cli.Context, source *apitypes.MigrationSource) error {
	report, err := look(c, source)
	if err != nil {
		return err
	}
	if err := printReport(textOutput(c), report); err != nil {
		return err
	}
	switch {
	case report.Has(apitypes.FindingBlocker):
		return errBlocked()
	case c.Bool("yes") || (!report.Has(apitypes.FindingLeftOut) && !report.Has(apitypes.FindingUnread)):
		return nil
	case !consent.CanAsk(c):
		return exit.Errorf(exit.Usage, "read the report, and give --yes to start anyway", "the migration would leave something out, so it has not started")
	case !consent.Agrees(c, "Not everything will come along. Start anyway? [y/N] "):
		return exit.Errorf(exit.Interrupted, "", "the migration has not started")
	}
	return nil
}

// textOutput returns the stream for reports and progress. With --json, standard output is reserved
// for the result.
func textOutput(c *cli.Context) io.Writer {
	if c.Bool("json") {
		return c.App.ErrWriter
	}
	return c.App.Writer
}
