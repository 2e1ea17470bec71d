//go:build !nobench

package command

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/help"
	"github.com/mirrormq/mirrormq/internal/testsupport/reference"
)

// The page describes these flags once, at its top. Most commands have all of usualFlags.
var (
	usualFlags  = []string{"url", "api", "json", "timeout"}
	sharedFlags = append(slices.Clone(usualFlags), "vhost", "yes", "connect-timeout")
)

// linkedFrom is the number of words from which a command links to an earlier one's flags. It repeats fewer.
const linkedFrom = 16

// listedCommand is a command that the reference describes.
type listedCommand struct {
	path, category string
	*cli.Command
}

// listedCommands returns the visible commands that have an action, in the order of the help.
func listedCommands(parent listedCommand) (list []listedCommand) {
	for _, c := range parent.VisibleCommands() {
		sub := listedCommand{strings.TrimSpace(parent.path + " " + c.Name), parent.category, c}
		if parent.path == "" {
			sub.category = c.Category
		}
		if c.Action != nil {
			list = append(list, sub)
		}
		list = append(list, listedCommands(sub)...)
	}
	return list
}

func linkTo(heading string) string {
	return fmt.Sprintf("[%s](#%s)", heading, strings.ReplaceAll(strings.ToLower(heading), " ", "-"))
}

func TestTheReferenceIsCurrent(t *testing.T) {
	all := listedCommands(listedCommand{Command: &cli.Command{Subcommands: newApp(commands(), nil, io.Discard, io.Discard).Commands}})
	page := flagPage{reference.New("Commands", "the commands' help texts"), map[flagKey]listedFlag{}}
	page.Add("`mirrormq COMMAND --help` says more, and has examples. [Scripting](scripting.md) covers addresses, JSON and exit codes. " +
		"RabbitMQ's tools have [their own page](../from-rabbitmq/tools.md).")
	var index [][]string
	for i, c := range all {
		if i == 0 || c.category != all[i-1].category {
			index = append(index, []string{c.category, linkTo(c.path)})
		} else {
			index[len(index)-1][1] += ", " + linkTo(c.path)
		}
	}
	page.Table([]string{"task", "commands"}, index)
	page.addSharedFlags(all)
	for i, c := range all {
		if i == 0 || c.category != all[i-1].category {
			page.Add("## %s", c.category)
		}
		page.addCommand(c)
	}
	page.Check(t, "../../docs/reference/commands.md")
}

// listedFlag is a flag as the page describes it.
type listedFlag struct {
	help.Description
	name    string // without dashes
	command string // the command under which it stands, or "" for a shared flag
}

// flagKey is equal for flags that differ at most in their defaults.
type flagKey struct{ name, usage string }

func (f listedFlag) key() flagKey { return flagKey{f.Name, f.Usage} }

// plainVhost matches the ways in which a help text says that --vhost chooses the command's vhost.
var plainVhost = regexp.MustCompile(`^(the \w+'s|work in|the permissions apply in|limit the list to) VHOST$|^the VHOST of the MQTT clients$`)

func describe(f cli.Flag, command string) listedFlag {
	d := help.Describe(f)
	if plainVhost.MatchString(d.Usage) {
		d.Usage, d.Default = "work in VHOST, or limit a list to it", "the vhost of --url; without one, all vhosts for a list, and otherwise /"
	}
	return listedFlag{d, f.Names()[0], command}
}

// hasUsualVariable reports whether the flag's variable follows from its name.
func (f listedFlag) hasUsualVariable() bool {
	return slices.Equal(f.Variables, []string{"MIRRORMQ_" + strings.ToUpper(strings.ReplaceAll(f.name, "-", "_"))})
}

// flagPage is a page that avoids repeating flags.
type flagPage struct {
	*reference.Page
	first map[flagKey]listedFlag // each flag where it first stands
}

// addSharedFlags describes each shared flag as most of its commands do.
func (p flagPage) addSharedFlags(all []listedCommand) {
	uses, commonest := map[string]int{}, map[string]listedFlag{}
	textOf := func(f listedFlag) string { return fmt.Sprintf("%q", f.Description) }
	for _, c := range all {
		for _, flag := range c.VisibleFlags() {
			f := describe(flag, "")
			uses[textOf(f)]++
			if uses[textOf(f)] > uses[textOf(commonest[f.name])] {
				commonest[f.name] = f
			}
		}
	}
	var rows [][]string
	for _, name := range sharedFlags {
		f := commonest[name]
		p.first[f.key()] = f
		rows = append(rows, []string{reference.Code(f.Name), reference.Text(f.Usage), reference.Text(f.Default), reference.Code(f.Variables...)})
	}
	p.Add("## Shared flags")
	p.Add("A command takes `--%s`, unless its entry says otherwise.", strings.Join(usualFlags, "`, `--"))
	p.Table([]string{"flag", "meaning", "default", "variable"}, rows)
}

func (p flagPage) addCommand(c listedCommand) {
	groups := help.Arrange(c.Command, layouts[c.path])
	var flags []listedFlag
	borrowed := map[string][]listedFlag{} // by the command under which they first stand
	for _, group := range groups {
		for _, flag := range group.Flags {
			f := describe(flag, c.path)
			flags = append(flags, f)
			if first, isKnown := p.first[f.key()]; isKnown {
				borrowed[first.command] = append(borrowed[first.command], f)
			} else {
				p.first[f.key()] = f
			}
		}
	}
	maps.DeleteFunc(borrowed, func(command string, flags []listedFlag) bool { return command != "" && countWords(flags) < linkedFrom })

	arguments, aside, _ := strings.Cut(c.ArgsUsage, "  ")
	synopsis := strings.TrimSpace(reference.Code(strings.TrimSpace("mirrormq "+c.path+" "+arguments)) + " " + strings.TrimSpace(aside))
	p.Add("### %s\n\n%s: %s.%s", c.path, synopsis, reference.Text(c.Usage), p.sharedNote(flags, borrowed[""]))
	exceptions := slices.DeleteFunc(slices.Clone(flags), listedFlag.hasUsualVariable)
	followsRule := len(exceptions) < len(flags)/2
	if followsRule {
		p.Add("Each flag except %s is also a variable. Write its name in capitals, with `_` for `-`, after `MIRRORMQ_`: "+
			"`--log-level` is `MIRRORMQ_LOG_LEVEL`.", p.names(exceptions))
	}
	for i, group := range groups {
		var items []string
		for _, flag := range group.Flags {
			f := describe(flag, c.path)
			if borrowed[p.first[f.key()].command] == nil {
				items = append(items, f.item(!followsRule || !f.hasUsualVariable()))
			}
		}
		if items == nil {
			continue
		}
		if i > 0 {
			p.Add("**%s**", group.Title)
		}
		p.Add("%s", strings.Join(items, "\n"))
	}
	for _, command := range slices.Sorted(maps.Keys(borrowed)) {
		if command != "" {
			p.Add("As in %s: %s.", linkTo(command), p.names(borrowed[command]))
		}
	}
}

func countWords(flags []listedFlag) (words int) {
	for _, f := range flags {
		words += len(strings.Fields(f.Name + " " + f.Usage))
	}
	return words
}

// item returns the flag's line in a list.
func (f listedFlag) item(withVariables bool) string {
	item := fmt.Sprintf("- %s: %s", reference.Code(f.Name), reference.Text(f.Usage))
	if f.Default != "" {
		item += " (default: " + reference.Text(f.Default) + ")"
	}
	if withVariables && f.Variables != nil {
		item += " (variable: " + reference.Code(f.Variables...) + ")"
	}
	return item
}

// sharedNote says how a command's shared flags differ from the usual ones, if they do.
func (p flagPage) sharedNote(all, shared []listedFlag) string {
	lacks := func(name string) bool {
		return !slices.ContainsFunc(all, func(f listedFlag) bool { return f.name == name })
	}
	if slices.ContainsFunc(usualFlags, lacks) {
		if shared == nil {
			return " No shared flags."
		}
		return " Shared flags: only " + p.names(shared) + "."
	}
	var further []listedFlag
	note := ""
	for _, f := range shared {
		if !slices.Contains(usualFlags, f.name) {
			further = append(further, f)
		} else if f.Default != p.first[f.key()].Default {
			note += fmt.Sprintf(" `--%s` defaults to %s.", f.name, reference.Text(f.Default))
		}
	}
	if further == nil {
		return note
	}
	return " It also takes " + p.names(further) + "." + note
}

// names lists flags that stand elsewhere. Those with another default than there follow, together by that default.
func (p flagPage) names(flags []listedFlag) string {
	byDefault := map[string][]string{}
	for _, f := range flags {
		other := ""
		if f.Default != p.first[f.key()].Default {
			other = reference.Text(cmp.Or(f.Default, "none"))
		}
		byDefault[other] = append(byDefault[other], "--"+f.name)
	}
	var parts []string
	for _, other := range slices.Sorted(maps.Keys(byDefault)) {
		part := reference.Code(byDefault[other]...)
		switch {
		case other == "":
		case len(byDefault[other]) == 1:
			part += " (default: " + other + ")"
		default:
			part += " (default of each: " + other + ")"
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, "; ")
}
