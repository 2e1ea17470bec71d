package httpserver

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestBindingIsFoundByPropertiesKey(t *testing.T) {
	var list []apitypes.Binding
	for _, key := range []string{"", "~", "a#", "a%23", "a b", "a+b", "c d", "100%", "e:f", "g%23"} {
		list = append(list, apitypes.Binding{RoutingKey: key})
	}
	// The router has decoded the path once.
	for name, want := range map[string]string{
		"~": "", "%7E": "~", "a#": "a#", "a%23": "a#", "a%2523": "a%23", "a b": "a b", "a+b": "a+b", "a%2Bb": "a+b",
		"c+d": "c d", "100%": "100%", "100%25": "100%", "e%3af": "e:f", "g%23": "none", "a#~hash": "none",
	} {
		got := "none"
		if b := bindingNamed(list, name); b != nil {
			got = b.RoutingKey
		}
		if got != want {
			t.Errorf("bindingNamed(%q) has the routing key %q, want %q", name, got, want)
		}
	}
}
