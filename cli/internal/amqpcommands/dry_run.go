package amqpcommands

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// askingTime bounds the dry run before a question. A script gets only warnings, and waits for them at most warningTime.
const askingTime, warningTime = 10 * time.Second, 2 * time.Second

// tryDeletion returns the dry run of a DELETE. The function pathOf returns its path in the HTTP API, or "". These
// commands must work without that API, so the list of losses is nil if no broker answers there.
func tryDeletion(c *cli.Context, pathOf func(context.Context, *api.Client) string) (found apitypes.DryRun) {
	patience := warningTime
	if consent.WouldAsk(c) {
		patience = askingTime
	}
	ctx, cancel := context.WithTimeout(c.Context, patience)
	defer cancel()
	urls, _ := brokerurl.InUse(c).Find(ctx, brokerurl.HTTP)
	for _, at := range urls {
		a, err := api.New(at)
		if err != nil {
			continue
		}
		if path := pathOf(ctx, a); path != "" {
			_ = a.Do(ctx, http.MethodDelete, "dry-run/"+path, nil, &found) // The deletion reports a refusal better.
		}
		a.Close()
		if found.Losses != nil { // Every answer has this list.
			break
		}
	}
	return found
}

// tryPath is tryDeletion for a known path.
func tryPath(c *cli.Context, path string) apitypes.DryRun {
	return tryDeletion(c, func(context.Context, *api.Client) string { return path })
}

// lossOfReady stands in for a dry run that no broker has answered. AMQP counts only the ready messages.
func lossOfReady(s *session, q amqp091.Queue) []apitypes.Loss {
	if q.Messages == 0 {
		return nil
	}
	n := uint64(q.Messages)
	return []apitypes.Loss{{Vhost: s.vhost, Queue: q.Name, Cause: apitypes.LossPurged, Messages: n, Discarded: n}}
}

// confirmPurge asks at a terminal if messages wait in the queue.
func confirmPurge(c *cli.Context, s *session, name string) error {
	if !consent.WouldAsk(c) {
		return nil
	}
	found := tryPath(c, api.QueuePath(s.vhost, name)+"/contents")
	if found.Losses != nil {
		return consent.To(c, found)
	}
	if q := diagnose.Queue(c, s.vhost, name); q != nil && q.Type == "stream" {
		return nil // The purge fails.
	}
	q, err := inspectQueue(s, name)
	if err != nil {
		return withListHint(err)
	}
	return consent.To(c, apitypes.DryRun{Losses: lossOfReady(s, q)})
}

// confirmQueueDeletion warns of the exchanges that end with the queue. At a terminal it also names the queue's
// messages, and asks.
func confirmQueueDeletion(c *cli.Context, s *session, q amqp091.Queue) error {
	found := tryPath(c, api.QueuePath(s.vhost, q.Name)+"?"+conditionsOf(c))
	if wouldFail := c.Bool("if-empty") || (c.Bool("if-unused") && q.Consumers > 0); found.Losses == nil && !wouldFail {
		found.Losses = lossOfReady(s, q)
	}
	if !consent.WouldAsk(c) { // The result counts the queue's messages.
		found.Losses = slices.DeleteFunc(found.Losses, func(l apitypes.Loss) bool { return l.Queue != "" })
	}
	return consent.To(c, found)
}

// confirmExchangeDeletion is like confirmQueueDeletion. The exchange holds the given number of delayed messages.
func confirmExchangeDeletion(c *cli.Context, s *session, name string, held int) error {
	found := tryPath(c, "exchanges/"+url.PathEscape(s.vhost)+"/"+url.PathEscape(name)+"?"+conditionsOf(c))
	found.Exchanges = slices.DeleteFunc(found.Exchanges, func(x apitypes.QueueName) bool { return x.Name == name })
	if n := uint64(held); found.Losses == nil && n > 0 && !c.Bool("if-unused") {
		found.Losses = []apitypes.Loss{{Vhost: s.vhost, Exchange: name, Cause: apitypes.LossDeleted, Messages: n, Discarded: n}}
	}
	if !consent.WouldAsk(c) {
		found.Losses = slices.DeleteFunc(found.Losses, func(l apitypes.Loss) bool { return l.Exchange == name })
	}
	return consent.To(c, found)
}

// conditionsOf returns the query that makes a dry run fail if the command's deletion would.
func conditionsOf(c *cli.Context) string {
	return fmt.Sprintf("if-unused=%t&if-empty=%t", c.Bool("if-unused"), c.Bool("if-empty"))
}

// unbindTelling calls unbind, and says if the source exchange has ended by it. It needs no HTTP API, which the user of
// a script often may not use.
func unbindTelling(c *cli.Context, s *session, source string, unbind func() error) error {
	if strings.HasPrefix(source, "amq.") || inspectExchange(s, source) != nil { // No unbind ends such an exchange.
		return unbind()
	}
	held := heldBy(s, source)
	if err := unbind(); err != nil {
		return err
	}
	switch err := inspectExchange(s, source); {
	case err == nil || exit.Classify(err).Code != exit.NotFound:
	case held > 0:
		ui.Say(c, "warning: the auto-delete exchange %q has lost its last binding, and was deleted with %s", source, ui.Plural(held, "delayed message"))
	default:
		ui.Say(c, "warning: the auto-delete exchange %q has lost its last binding, and was deleted", source)
	}
	return nil
}

// confirmUnbinding asks at a terminal, and only about the last binding between the two objects: no other can end
// the exchange.
func confirmUnbinding(c *cli.Context, vhost, source, kind, destination string) error {
	if !consent.WouldAsk(c) {
		return nil
	}
	found := tryDeletion(c, func(ctx context.Context, a *api.Client) string {
		path := "bindings/" + url.PathEscape(vhost) + "/e/" + url.PathEscape(source) + "/" + kind[:1] + "/" + url.PathEscape(destination)
		var list []struct {
			RoutingKey string `json:"routing_key"`
			Name       string `json:"properties_key"`
		}
		if a.Get(ctx, path, &list) != nil || len(list) != 1 || list[0].RoutingKey != c.String("routing-key") {
			return ""
		}
		return path + "/" + url.PathEscape(list[0].Name)
	})
	return consent.To(c, found)
}
