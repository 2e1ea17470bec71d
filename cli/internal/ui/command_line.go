package ui

import (
	"slices"
	"strings"
)

// CommandLine returns a command of mirrormq for a hint, ready to be pasted into a shell. The vhost is left out if it
// is "" or the default. Flags and their values follow the names, unless a name could be taken for a flag, or for
// rabbitmqadmin's syntax.
func CommandLine(command, vhost string, names []string, flags ...string) string {
	if vhost != "" && vhost != "/" {
		flags = append(slices.Clone(flags), "--vhost", vhost)
	}
	words := slices.Concat(names, flags)
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "-") || strings.Contains(name, "=") }) {
		words = slices.Concat(flags, []string{"--"}, names)
	}
	return strings.TrimSpace("mirrormq " + command + " " + ShellLine(words))
}
