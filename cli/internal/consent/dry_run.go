package consent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// maxWarnings is how many consequences of a change get a line.
const maxWarnings = 20

// dryRun asks the broker what a request would do. The body may be nil. The result is empty if the broker has no dry
// runs, or would refuse the request: the request itself reports that better.
func dryRun(ctx context.Context, c *cli.Context, a *api.Client, method, path string, body []byte) (found apitypes.DryRun, _ error) {
	err := a.DoRaw(ctx, method, "dry-run/"+path, bytes.NewReader(body), &found)
	if err == nil || errors.Is(err, api.ErrNoSuchMethod) {
		return found, nil
	}
	switch exit.Classify(err).Code {
	case exit.Connect, exit.Interrupted:
		return found, err
	case exit.NotFound, exit.Refused, exit.Usage:
	default:
		ui.Say(c, "warning: cannot tell whether queues will drop messages: %v", err)
	}
	return found, nil
}

// Try is dryRun at the first of the command's brokers that answers. It needs the flag --timeout.
func Try(c *cli.Context, method, path string, body []byte) (found apitypes.DryRun, err error) {
	err = api.With(c, func(ctx context.Context, a *api.Client) (err error) {
		found, err = dryRun(ctx, c, a, method, path, body)
		return err
	})
	return found, err
}

// Before warns of all that a request would discard or allow, and then asks. It says nothing about a harmless request.
func Before(c *cli.Context, method, path string, body []byte) error {
	found, err := Try(c, method, path, body)
	if err != nil {
		return err
	}
	return To(c, found)
}

// To warns of the consequences in a dry run, and asks if there are any.
func To(c *cli.Context, found apitypes.DryRun) error {
	if !Warn(c, found) {
		return nil
	}
	return Confirm(c, "Go on? [y/N] ")
}

// Warn prints the consequences in a dry run, and reports whether there are any.
func Warn(c *cli.Context, found apitypes.DryRun) bool {
	var lines []string
	for _, loss := range found.Losses {
		if loss.Cause != apitypes.LossDeleted || loss.Discarded > 0 || loss.Unknown {
			lines = append(lines, describeLoss(loss))
		}
	}
	for _, x := range found.Exchanges {
		lines = append(lines, fmt.Sprintf("the auto-delete exchange %q loses its last binding, and is deleted", x.Name))
	}
	for _, change := range found.Rights {
		lines = append(lines, describeRight(change))
	}
	if found.Import != nil && len(found.Import.MergedVhosts) > 0 {
		lines = append(lines, fmt.Sprintf("the import merges the vhosts %q into one", found.Import.MergedVhosts))
	}
	for _, line := range lines[:min(len(lines), maxWarnings)] {
		ui.Say(c, "warning: %s", line)
	}
	if more := len(lines) - maxWarnings; more > 0 {
		ui.Say(c, "warning: and %s more", ui.Thousands(more))
	}
	return len(lines) > 0
}

// subjects names the causes of losses.
var subjects = map[string]string{
	apitypes.LossLengthLimit: "the length limit", apitypes.LossRetention: "the retention", apitypes.LossDeliveryLimit: "the delivery limit",
	apitypes.LossAtMostOnce: "at-most-once", apitypes.LossDuplicates: "deduplication",
	"message_ttl": "the TTL", "no_route": "the lack of a binding",
}

func describeLoss(l apitypes.Loss) string {
	subject, isNamed := subjects[l.Cause]
	if !isNamed {
		subject = "this"
	}
	where := fmt.Sprintf("queue %q", l.Queue)
	if l.Queue == "" {
		where = fmt.Sprintf("exchange %q", l.Exchange)
	}
	if l.Vhost != "/" {
		where += fmt.Sprintf(" of vhost %q", l.Vhost)
	}
	switch {
	case l.Cause == apitypes.LossExpires:
		return fmt.Sprintf("%s has no consumer, and expires with its %s after %v without use",
			where, ui.Plural(l.Messages, "message"), time.Duration(l.Expires)*time.Millisecond)
	case l.Unknown:
		return fmt.Sprintf("%s may delete messages in %s, and the broker can't tell how many", subject, where)
	case l.Cause == apitypes.LossDeleted:
		return fmt.Sprintf("this deletes %s with its %s", where, ui.Plural(l.Messages, "message"))
	case l.Cause == apitypes.LossPurged:
		return fmt.Sprintf("this deletes %s in %s", ui.Plural(l.Discarded, "waiting message"), where)
	}
	verb := "deletes"
	if l.DeadLetters {
		verb = "dead-letters"
	}
	if l.Estimated {
		verb += " about"
	}
	text := fmt.Sprintf("%s %s %s of the %s in %s", subject, verb, ui.Thousands(l.Discarded+l.Later), ui.Plural(l.Messages, "message"), where)
	switch {
	case l.Cause == apitypes.LossDeliveryLimit:
		text += ", at their next return or when the leader changes"
	case l.Later > 0:
		text += fmt.Sprintf(", %s of them later", ui.Thousands(l.Later))
	}
	return text
}

func describeRight(c apitypes.RightChange) string {
	what := fmt.Sprintf("the %s of user %q", strings.ReplaceAll(c.Kind, "_", " "), c.User)
	if c.Kind == "password" {
		return "this replaces " + what
	}
	if c.Exchange != "" {
		what += fmt.Sprintf(" for exchange %q", c.Exchange)
	}
	if c.Vhost != "" {
		what += fmt.Sprintf(" in vhost %q", c.Vhost)
	}
	return fmt.Sprintf("this changes %s from %s to %s", what, describeValues(c.Before), describeValues(c.After))
}

func describeValues(values map[string]string) string {
	if values == nil {
		return "none"
	}
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		pairs = append(pairs, fmt.Sprintf("%s=%q", name, values[name]))
	}
	return strings.Join(pairs, " ")
}
