package catalogue

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/reference"
)

func TestTheReferenceIsCurrent(t *testing.T) {
	sections := map[string][][]string{}
	var ignored [][]string
	for _, a := range All() {
		title := map[string]string{"queue": "Queues", "exchange": "Exchanges", "queue exchange": "Queues and exchanges"}[strings.Join(a.Of, " ")]
		key, flag := reference.Code(a.PolicyKey), ""
		if a.OperatorPolicy {
			key += " †"
		}
		if a.Ignored {
			ignored = appendIgnored(ignored, reference.Code(a.Name), key, reference.Text(a.Help))
			continue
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
	for _, title := range []string{"Queues", "Queues and exchanges", "Exchanges"} {
		page.Add("## %s", title)
		page.Table([]string{"argument", "policy key", "flag", "values", "types", "meaning"}, sections[title])
	}
	page.Add("## Settings without effect")
	page.Add("MirrorMQ accepts these settings, so that programs and definitions for RabbitMQ keep working. " +
		"`GET /api/arguments` lists their values, and the types that take them.")
	page.Table([]string{"arguments", "policy keys", "reason"}, ignored)
	page.Check(t, "../../../docs/reference/arguments.md")
}

// appendIgnored adds a setting without effect to the rows. Settings with the same reason share a row.
func appendIgnored(rows [][]string, argument, key, reason string) [][]string {
	at := slices.IndexFunc(rows, func(row []string) bool { return row[2] == reason })
	if at < 0 {
		return append(rows, []string{argument, key, reason})
	}
	for column, name := range []string{argument, key} {
		rows[at][column] = strings.Trim(rows[at][column]+", "+name, ", ")
	}
	return rows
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
