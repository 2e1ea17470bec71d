package amqpcommands

import (
	"fmt"
	"regexp"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/precedence"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
)

// withChangeHint says how to give an existing queue an argument that a declaration has asked for in vain. It
// advises a policy only if the policy would win against the queue's own argument.
func withChangeHint(err error, vhost, queue string, wanted amqp091.Table) error {
	reply := exit.ReplyOf(err)
	value, isWanted := wanted[reply.Argument]
	argument := catalogue.Named(reply.Argument)
	if reply.Kind != client.KindInequivalent || !isWanted || argument == nil || argument.PolicyKey == "" {
		return err
	}
	f := exit.Classify(err)
	queueType, _ := wanted["x-queue-type"].(string)
	if !reply.IsUnset && !precedence.PolicyWins(queueType, argument.PolicyKey, reply.Current, fmt.Sprint(value)) {
		f.Hint = "a declaration can't change a queue, and its argument wins against a policy"
		if argument.Override {
			words := argflags.OverrideWords(amqp091.Table{argument.PolicyKey: value})
			f.Hint += "; override it: " + ui.CommandLine("queue set", vhost, []string{queue}, words...)
		}
		return f
	}
	settings := amqp091.Table{} // The broker names only the first difference, and some settings need others.
	for name, value := range wanted {
		if a := catalogue.Named(name); a != nil && a.PolicyKey != "" {
			settings[a.PolicyKey] = value
		}
	}
	pattern := "^" + regexp.QuoteMeta(queue) + "$"
	f.Hint = "a declaration can't change a queue, but a policy can: " +
		ui.CommandLine("policy set", vhost, []string{"NAME", pattern}, argflags.PolicyWords(settings)...) +
		"\nhint: only one policy applies to a queue: if it has one, add the flags to that policy's settings"
	return f
}
