package catalogue

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/reference"
)

func TestTheReferenceIsCurrent(t *testing.T) {
	const noEffect = "Settings without effect"
	sections := map[string][][]string{}
	for _, a := range All() {
		title := map[string]string{"queue": "Queues", "exchange": "Exchanges", "queue exchange": "Queues and exchanges"}[strings.Join(a.Of, " ")]
		if a.Ignored {
			title = noEffect
		}
		key, flag := reference.Code(a.PolicyKey), ""
		if a.OperatorPolicy {
			key += " †"
		}
		if a.Flag != "" {
			flag = reference.Code("--" + a.Flag)
		}
		types := cmp.Or(strings.Join(a.Types, ", "), "all")
		if types == "all" && a.Of[0] == Queue && a.Stream < Taken {
			types = "all but stream"
		}
		sections[title] = append(sections[title], []string{reference.Code(a.Name), key, flag, valuesOf(a), types, reference.Text(a.Help)})
	}
	page := reference.New("Arguments and policy keys", "`internal/model/catalogue/table.go`")
	page.Add("A client gives an argument when it declares a queue or an exchange. A [policy](../messaging/queues.md#policies) sets a key " +
		"for all that match its pattern, and an operator policy may set the keys with a †. " +
		"The flags belong to the [commands](commands.md) that declare and that set policies.")
	for _, title := range []string{"Queues", "Queues and exchanges", "Exchanges", noEffect} {
		page.Add("## %s", title)
		if title == noEffect {
			page.Add("MirrorMQ accepts these settings, so that programs and definitions for RabbitMQ keep working.")
		}
		page.Table([]string{"argument", "policy key", "flag", "values", "types", "meaning"}, sections[title])
	}
	page.Check(t, "../../../docs/reference/arguments.md")
}

// valuesOf describes the values that a setting takes.
func valuesOf(a *Argument) string {
	switch {
	case a.Has(AckQuorum):
		return reference.Code(a.Choices...) + ", a number"
	case a.Kind == Choice:
		return reference.Code(a.Choices...)
	case a.Kind == Boolean:
		return reference.Code("true", "false")
	case a.Has(Age):
		return "a number and " + reference.Code("Y", "M", "D", "h", "m", "s")
	case a.Has(HeaderName):
		return "text of 1 to 255 bytes"
	case a.Max != nil:
		return fmt.Sprintf("%s, %d to %d", a.Kind, a.Min, *a.Max)
	case a.Min > 0:
		return fmt.Sprintf("%s, from %d", a.Kind, a.Min)
	}
	return string(a.Kind)
}
