package topology

import (
	"fmt"
	"strconv"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// IgnoredArguments returns the arguments whose new values a redeclaration ignores, so that the caller can warn of
// them. The checks below don't compare some arguments, such as x-consumer-timeout, because an error would break
// programs that work with RabbitMQ. If a redeclaration adds or changes such an argument, it
// succeeds, but the queue or exchange keeps its old value. catalogue.WarnedOf lists the arguments that get the
// warning.
func IgnoredArguments(existing, wanted amqp.Table) (names []string) {
	for _, a := range catalogue.WarnedOf() {
		if v := wanted[a.Name]; v != nil && !fieldvalue.SameArgument(existing[a.Name], v) {
			names = append(names, a.Name)
		}
	}
	return names
}

// CheckQueueEquivalent returns nil if a queue.declare is compatible with the existing queue
// (docs/contributing/behaviours.md 3 and 4). It returns error 405 if the exclusive flag or the owner differs.
// For any other difference it returns error 406, which names the first difference. A passive declare
// uses CheckQueueOwner instead (docs/contributing/behaviours.md 10).
func CheckQueueEquivalent(existing, wanted *Queue) *amqp.Error {
	if existing.Exclusive != wanted.Exclusive || existing.Owner != wanted.Owner {
		return QueueLocked(existing.Vhost, existing.Name)
	}
	what := describe(QueueKind, existing.Vhost, existing.Name)
	// An exclusive queue is never durable, even if declared so.
	durable := func(q *Queue) bool { return q.Durable && !q.Exclusive }
	if e := checkField("durable", what, durable(existing), durable(wanted)); e != nil {
		return e
	}
	if e := checkField("auto_delete", what, existing.AutoDelete, wanted.AutoDelete); e != nil {
		return e
	}
	for _, a := range catalogue.ComparedIn(QueueType(existing.Arguments)) {
		if e := CheckArgument(a.Name, what, existing.Arguments, wanted.Arguments); e != nil {
			return e
		}
	}
	return nil
}

// CheckExchangeEquivalent returns nil if an exchange.declare is compatible with the existing exchange
// (docs/contributing/behaviours.md 3). If not, it returns error 406, which names the first difference.
func CheckExchangeEquivalent(existing, wanted *Exchange) *amqp.Error {
	what := describe(ExchangeKind, existing.Vhost, existing.Name)
	// A delayed exchange has two forms: the type DelayedKind, or an ordinary type with the argument
	// x-delayed-exchange. LavinMQ exports the second form as the first, and its clients may use either. So the two
	// are equivalent.
	sameDelayed := existing.Delays() && wanted.Delays() && existing.EffectiveKind() == wanted.EffectiveKind()
	if existing.Kind != wanted.Kind && !sameDelayed {
		return inequivalent("type", what, quoted(wanted.Kind), quoted(existing.Kind))
	}
	if e := checkField("durable", what, existing.Durable, wanted.Durable); e != nil {
		return e
	}
	if e := checkField("auto_delete", what, existing.AutoDelete, wanted.AutoDelete); e != nil {
		return e
	}
	if e := checkField("internal", what, existing.Internal, wanted.Internal); e != nil {
		return e
	}
	// A federation link declares such an exchange. These two arguments describe the link, so they must match too.
	if existing.Kind == UpstreamExchangeKind {
		for _, name := range []string{DownstreamIDArgument, "x-max-hops"} {
			if e := CheckArgument(name, what, existing.Arguments, wanted.Arguments); e != nil {
				return e
			}
		}
	}
	return CheckArgument("alternate-exchange", what, existing.Arguments, wanted.Arguments)
}

func inequivalent(name, what, received, current string) *amqp.Error {
	return amqp.PreconditionFailed("inequivalent arg '%s' for %s: received %s but current is %s", name, what, received, current).
		OfKind(amqp.KindInequivalent)
}

func quoted(s string) string { return "'" + s + "'" }

func checkField(name, what string, existing, wanted bool) *amqp.Error {
	if existing == wanted {
		return nil
	}
	return inequivalent(name, what, quoted(strconv.FormatBool(wanted)), quoted(strconv.FormatBool(existing)))
}

// CheckArgument compares an argument as RabbitMQ's function rabbit_misc:assert_args_equivalence does. "what" names
// the queue or exchange for the error text. If both tables have the argument, the error shows the two values. If
// only one has it, the error shows the value and its type.
func CheckArgument(name, what string, existing, wanted amqp.Table) *amqp.Error {
	current, has := existing[name]
	received, asks := wanted[name]
	switch {
	case !has && !asks:
		return nil
	case has && asks:
		if fieldvalue.SameArgument(current, received) {
			return nil
		}
		return inequivalent(name, what, plainText(received), plainText(current))
	case name == "x-queue-type" && (current == "classic" || received == "classic"):
		return nil // One table omits the type, which also means classic.
	case has:
		return inequivalent(name, what, "none", typedText(current))
	}
	return inequivalent(name, what, typedText(received), "none")
}

// plainText formats the value of an argument that both tables have. Like RabbitMQ, it prints the AMQP
// type void as "none".
func plainText(v any) string {
	if v == nil {
		return "none"
	}
	return quoted(fieldvalue.Text(v))
}

func typedText(v any) string {
	return fmt.Sprintf("the value '%s' of type '%s'", fieldvalue.Text(v), fieldvalue.Type(v))
}
