package links

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
)

func TestHiddenSecretsCannotBePutBack(t *testing.T) {
	for _, c := range []struct{ component, value, want string }{
		{"shovel", `{"src-uri":"amqp://u:p@h/v","n":12345678901234567890}`, `{"n":12345678901234567890,"src-uri":"amqp://***@h/v"}`},
		{"shovel", `{"dest-uri":["amqp://","amqps://u:p@a@h"]}`, `{"dest-uri":["amqp://","amqps://***@h"]}`},
		{"shovel", `{"src-uri":"amqp://u:p q/r?\n@h"}`, `{"src-uri":"amqp://***@h"}`},
		{"shovel", `{"src-uri":"amqp:\/\/u:p\u0040h"}`, `{"src-uri":"amqp://***@h"}`},
		{"federation-upstream", `{"uri":"amqps://h?password=p@q&heartbeat=5"}`, `{"uri":"amqps://h?password=***\u0026heartbeat=5"}`},
		{"federation-upstream-set", `[{"upstream":"a@b","uri":"amqp://u:p@h"}]`, `[{"upstream":"a@b","uri":"amqp://***@h"}]`},
	} {
		p := parameters.Parameter{Component: c.component, Value: c.value}
		if problem := CheckNotHidden(p); problem != "" {
			t.Errorf("%s is refused (%s), want it accepted", c.value, problem)
		}
		if p.Value = HideSecrets(p); p.Value != c.want {
			t.Errorf("%s is shown as %s, want %s", c.value, p.Value, c.want)
		}
		if CheckNotHidden(p) == "" {
			t.Errorf("%s is accepted, want it refused", p.Value)
		}
	}
}

func TestOnlyTheOwnerKeepsTheSecretOfAnUnchangedURI(t *testing.T) {
	stored := parameters.Parameter{Component: "shovel", Owner: "ann", Value: `{"src-uri":["amqp://a:1@h"],"dest-uri":"amqp://b:2@h"}`}
	const shown = `{"dest-uri":"amqp://***@h","n":1,"src-uri":["amqp://***@h"]}`
	for _, c := range []struct{ owner, value, want string }{
		{"ann", shown, `{"dest-uri":"amqp://b:2@h","n":1,"src-uri":["amqp://a:1@h"]}`},
		{"ann", `{"dest-uri":"amqp://***@other"}`, `{"dest-uri":"amqp://***@other"}`},
		{"bob", shown, shown},
	} {
		if got := KeepSecrets(parameters.Parameter{Component: "shovel", Owner: c.owner, Value: c.value}, stored); got != c.want {
			t.Errorf("%s puts %s and stores %s, want %s", c.owner, c.value, got, c.want)
		}
	}
}

func TestSecretsOfMalformedURIsAreHidden(t *testing.T) {
	for value, want := range map[string]string{
		`{"src-uri":"u:p@h"}`:                  `{"src-uri":"***@h"}`,
		`"{\"src-uri\":\"amqp://u:p@h\"}"`:     `"***@h\"}"`,
		`{"z":"a@b","src-uri":"amqp://h/%2f"}`: `{"z":"a@b","src-uri":"amqp://h/%2f"}`,
	} {
		if got := HideSecrets(parameters.Parameter{Component: "shovel", Value: value}); got != want {
			t.Errorf("%s is shown as %s, want %s", value, got, want)
		}
	}
}
