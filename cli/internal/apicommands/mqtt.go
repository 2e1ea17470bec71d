package apicommands

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// This file has the common parts of the commands "mqtt-session" and "retained".

// namedTargets is the number of targets that a preview prints.
const namedTargets = 10

func mqttVhostFlag() cli.Flag {
	return &cli.StringFlag{Name: "vhost", Value: "/", Usage: "the `VHOST` of the MQTT clients"}
}

func pageFlag() cli.Flag {
	return &cli.IntFlag{Name: "page", Value: 1, Usage: "show page `N`; each has 500 rows"}
}

func previewFlag() cli.Flag {
	return &cli.BoolFlag{Name: "dry-run", Usage: "only show what would be deleted"}
}

func mqttPath(c *cli.Context, resource string) string {
	return "mqtt/" + resource + "/" + url.PathEscape(c.String("vhost"))
}

func explainMQTTNotFound(c *cli.Context, err error) error {
	return exit.IfNotFound(err, "see mirrormq vhost list", "there is no vhost %q", c.String("vhost"))
}

// selectingQuery turns flags into the parameters that the map names. It refuses an empty value, because a script's
// unset variable must not select everything.
func selectingQuery(c *cli.Context, parameters map[string]string) (url.Values, error) {
	query := url.Values{}
	for flag, parameter := range parameters {
		if value := c.String(flag); value != "" {
			query.Set(parameter, value)
		} else if c.IsSet(flag) {
			return nil, exit.Usagef("--%s is empty", flag)
		}
	}
	return query, nil
}

// listPage is one page of a long list.
type listPage[T any] struct {
	Items []T `json:"items"`
	Page  int `json:"page"`
	Pages int `json:"page_count"`
	Rows  int `json:"filtered_count"`
}

func fetchPage[T any](ctx context.Context, c *cli.Context, a *api.Client, path string, query url.Values) (*listPage[T], error) {
	query.Set("page", fmt.Sprint(c.Int("page")))
	query.Set("page_size", "500")
	var p listPage[T]
	return &p, explainMQTTNotFound(c, a.Get(ctx, path+"?"+query.Encode(), &p))
}

func (p *listPage[T]) print(c *cli.Context, none string, header []string, row func(T) []string) error {
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, p)
	}
	err := printList(c, p.Items, none, header, row)
	if p.Pages > 1 {
		ui.Say(c, "page %d of %d, with %s in all: see --page and --search", p.Page, p.Pages, ui.Plural(p.Rows, "row"))
	}
	return err
}

// mqttDeletion deletes the sessions or the retained messages of one preview.
type mqttDeletion struct {
	apitypes.MQTTPreview
	c         *cli.Context
	kind      string // "sessions" or "retained"
	noun      string
	whySpared string
}

func (d *mqttDeletion) path() string { return mqttPath(d.c, "deletion/"+d.kind) }

func (d *mqttDeletion) fetchPreview(query url.Values) error {
	return explainMQTTNotFound(d.c, api.Call(d.c, http.MethodGet, d.path()+"?"+query.Encode(), nil, &d.MQTTPreview))
}

// amount describes a number of targets.
func (d *mqttDeletion) amount(targets int, messages uint64) string {
	if d.kind == "sessions" {
		return ui.Plural(targets, d.noun) + " with " + ui.Plural(messages, "waiting message")
	}
	return ui.Plural(targets, d.noun)
}

func (d *mqttDeletion) printPreview(p *ui.Lines) error {
	p.Line("To delete: %s", d.amount(len(d.Targets), d.Messages))
	for i, target := range d.Targets[:min(len(d.Targets), namedTargets)] {
		line := ui.PrintableName(target.Name)
		if i < len(d.Values) {
			line += " = " + mqttExcerpt(&d.Values[i])
		}
		p.Line("  %s", line)
	}
	if more := len(d.Targets) - namedTargets; more > 0 {
		p.Line("  … and %s more", ui.Thousands(more))
	}
	if d.Incomplete {
		p.Line("A queue's leader has not answered, so more messages may be waiting.")
	}
	if d.Wills > 0 {
		p.Line("To publish: %s", ui.Plural(d.Wills, "will"))
	}
	if d.Spared > 0 {
		p.Line("To keep: %s %s", ui.Plural(d.Spared, d.noun), d.whySpared)
	}
	if d.More > 0 {
		p.Line("Left for another run: %s", ui.Plural(d.More, d.noun))
	}
	return p.Err
}

// run shows the preview, asks, and deletes one batch after the other. Each has the whole --timeout.
func (d *mqttDeletion) run() error {
	c := d.c
	switch {
	case c.Bool("dry-run") && c.Bool("json"):
		return ui.PrintJSON(c.App.Writer, d.MQTTPreview)
	case c.Bool("dry-run"):
		return d.printPreview(&ui.Lines{W: c.App.Writer})
	}
	err := d.printPreview(&ui.Lines{W: c.App.ErrWriter})
	if err == nil && len(d.Targets) > 0 {
		err = consent.Confirm(c, "Delete? [y/N] ")
	}
	if err != nil {
		return err
	}
	all := struct {
		apitypes.MQTTDeleted
		More int `json:"more"`
	}{More: d.More}
	for targets := range slices.Chunk(d.Targets, apitypes.MaxMQTTTargets) {
		var batch apitypes.MQTTDeleted
		if err := api.Call(c, http.MethodPost, d.path(), apitypes.MQTTDeletion{Targets: targets}, &batch); err != nil {
			if all.Deleted > 0 {
				ui.Say(c, "deleted at least %s before this error", d.amount(all.Deleted, all.Messages))
			}
			return err
		}
		all.Deleted += batch.Deleted
		all.Changed += batch.Changed
		all.Messages += batch.Messages
	}
	if all.Changed > 0 {
		ui.Say(c, "skipped %s that changed after the preview", ui.Plural(all.Changed, d.noun))
	}
	return ui.Report(c, all, "deleted %s", d.amount(all.Deleted, all.Messages))
}
