package apicommands

import (
	"encoding/json"
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// confirmLosses is warnOfLosses, but on a terminal it also asks.
func confirmLosses(c *cli.Context, p *policy) error {
	if warned, err := warnOfLosses(c, p); !warned {
		return err
	}
	return confirm(c, "Go on? [y/N] ")
}

// warnOfLosses says how many messages the queues drop when a policy is set. A policy without a
// definition is one that the command deletes: a stricter one may then apply.
func warnOfLosses(c *cli.Context, p *policy) (warned bool, _ error) {
	var losses []apitypes.PolicyLoss
	asked := *p
	if asked.Definition == nil {
		asked.Definition = json.RawMessage("{}")
	}
	err := api.Call(c, http.MethodPost, p.path()+"/losses", asked, &losses)
	if err != nil {
		switch exit.Classify(err).Code {
		case exit.Connect, exit.Interrupted:
			return false, err
		case exit.NotFound, exit.Refused, exit.Usage: // The change itself reports these better. RabbitMQ lacks the route.
		default:
			ui.Say(c, "warning: cannot tell whether queues will drop messages: %v", err)
		}
	}
	for _, loss := range losses {
		verb := "deletes"
		if loss.DeadLetters {
			verb = "dead-letters"
		}
		if loss.Estimated {
			verb += " about"
		}
		ui.Say(c, "warning: the length limit %s %s of the %s in queue %q",
			verb, ui.Thousands(loss.Dropped), ui.Plural(loss.Messages, "message"), loss.Queue)
	}
	return len(losses) > 0, nil
}
