package launch

import (
	"slices"
	"strings"
)

// Override returns a command line without each flag that a later one of the same name overrides. The program refuses
// a repeated flag. REQUIRES: after the command's name, the line has only flags with two dashes, and their values.
func Override(args ...string) (kept []string) {
	isOverridden := false
	for i, arg := range args {
		if name := flagName(arg); name != "" {
			isOverridden = slices.ContainsFunc(args[i+1:], func(later string) bool { return flagName(later) == name })
		}
		if !isOverridden {
			kept = append(kept, arg)
		}
	}
	return kept
}

// flagName returns the name of a flag such as --data or --data=DIR, and "" for any other argument.
func flagName(arg string) string {
	flag, isFlag := strings.CutPrefix(arg, "--")
	if !isFlag {
		return ""
	}
	name, _, _ := strings.Cut(flag, "=")
	return name
}
