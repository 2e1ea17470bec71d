package apicommands

import (
	"context"
	"runtime"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/redact"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// BugReportCommand returns the command "bug-report" of the program with the given version.
func BugReportCommand(version string) *cli.Command {
	return &cli.Command{
		Name:  "bug-report",
		Usage: "collect the facts that a bug report needs, without secrets or messages",
		Description: `Prints JSON with the versions, the brokers' resources and alarms, the groups with their
leaders, the totals of messages and clients, and the client libraries. It sends nothing
to the project. The user needs the tag monitoring or administrator.

The report has no messages, passwords, definitions or configuration. It does have the
brokers' names, addresses and directories, and can name streams and queues. So read it
before you publish it.

If no broker answers, the report has this program's version and the error, and the exit
code is not 0.

Examples:
   mirrormq bug-report > report.json`,
		Flags: api.Flags(),
		Action: func(c *cli.Context) error {
			report := bugReport{Time: time.Now().UTC(), Version: version, Go: runtime.Version(), System: runtime.GOOS + "/" + runtime.GOARCH}
			failure := api.With(c, report.collect)
			if failure != nil {
				report.Error = redact.URIs(failure.Error())
			}
			if err := ui.PrintJSON(c.App.Writer, report); err != nil {
				return err
			}
			return failure
		},
	}
}

// bugReport is the output of bug-report. It holds decoded answers instead of raw ones, so a field that
// this program doesn't know can't carry a secret into a public issue.
type bugReport struct {
	Time    time.Time `json:"time"`
	Version string    `json:"version"`
	Go      string    `json:"go"`
	System  string    `json:"system"`
	Error   string    `json:"error,omitempty"` // why the report is incomplete

	Overview *apitypes.Overview `json:"overview,omitempty"`
	Nodes    []apitypes.Node    `json:"nodes,omitempty"`
	Cluster  *apitypes.Cluster  `json:"cluster,omitempty"`
	// LinksDown counts by kind. The reasons are left out, because they can quote another broker.
	LinksDown map[string]int `json:"links_down,omitempty"`
	// Clients counts the connections by protocol, library and version.
	Clients map[string]int `json:"clients,omitempty"`
}

func (r *bugReport) collect(ctx context.Context, a *api.Client) error {
	view, err := fetchStatus(ctx, a, false)
	if err != nil {
		return err
	}
	r.Overview, r.Nodes, r.Cluster = &view.overview, view.nodes, view.cluster
	r.LinksDown = map[string]int{}
	for _, link := range view.raw.LinksDown {
		r.LinksDown[link.Kind]++
	}

	var connections []struct {
		Protocol   string
		Properties map[string]any `json:"client_properties"`
	}
	if _, err := a.GetPartial(ctx, "connections", &connections); err != nil {
		return err
	}
	r.Clients = map[string]int{}
	for _, connection := range connections {
		client := connection.Protocol
		for _, key := range []string{"product", "version"} { // An application may put anything into the others.
			if text, ok := connection.Properties[key].(string); ok {
				client += " " + text
			}
		}
		r.Clients[client]++
	}
	return nil
}
