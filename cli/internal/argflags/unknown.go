package argflags

import (
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
)

// warningOf returns the warning about a name in --arg, or "" if the target knows the name.
func (t Target) warningOf(key string) string {
	keys := map[string]string{} // The target's keys, by their bare form.
	var bareKeys []string
	var elsewhere *catalogue.Argument
	for _, a := range catalogue.All() {
		switch own := t.keyOf(a); {
		case own == key && a.Ignored && t.isPolicy(): // Such a policy does nothing, but displaces other policies.
			return fmt.Sprintf("%s has no effect in MirrorMQ. %s", key, a.Help)
		case own == key:
			return ""
		case own != "" && keys[bare(own)] == "":
			keys[bare(own)], bareKeys = own, append(bareKeys, bare(own))
		case own == "" && elsewhere == nil && (bare(a.Name) == bare(key) || bare(a.PolicyKey) == bare(key)) && bare(key) != "":
			elsewhere = a
		}
	}
	for _, f := range t.flags() {
		if keys[f.Flag] == "" {
			keys[f.Flag], bareKeys = f.key, append(bareKeys, f.Flag)
		}
	}
	warning := fmt.Sprintf("MirrorMQ knows no %s argument %q, and ignores it", t, key)
	if t.isPolicy() {
		warning = fmt.Sprintf("MirrorMQ knows no %s key %q", t, key)
	}
	if elsewhere != nil && keys[bare(key)] == "" {
		return warning + "; " + t.placeOf(elsewhere)
	}
	near := keys[cmdline.Nearest(bare(key), bareKeys)]
	if near == "" {
		return warning
	}
	for _, f := range t.flags() {
		if f.key == near {
			return fmt.Sprintf("%s; did you mean %s, or the flag --%s?", warning, near, f.Flag)
		}
	}
	return fmt.Sprintf("%s; did you mean %s?", warning, near)
}

// bare removes the differences that people get wrong most: the prefix "x-", case and underscores.
func bare(name string) string {
	return strings.TrimPrefix(strings.ReplaceAll(strings.ToLower(strings.TrimSpace(name)), "_", "-"), "x-")
}

// placeOf says where a setting belongs that the target can't have.
func (t Target) placeOf(a *catalogue.Argument) string {
	switch {
	case t == OperatorPolicy && a.PolicyKey != "":
		return "set it in a policy without --operator"
	case a.Name == "":
		return "only a policy can set it: see mirrormq policy set --help"
	}
	return fmt.Sprintf("%s is an argument of mirrormq %s declare", a.Name, a.Of[0])
}
