//go:build !nobench

package command

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/help"
	"github.com/mirrormq/mirrormq/internal/testsupport/reference"
)

const (
	sharedHeading = "Shared flags"
	sharedFrom    = 7 // A flag that this many commands have stands under sharedHeading.
	linkedFrom    = 4 // A command links to an earlier one that has this many of its flags. It repeats fewer.
)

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
	page := flagPage{reference.New("Commands", "the commands' help texts"), map[string]string{}}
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
	page.Add("## %s", sharedHeading)
	page.addFlags(sharedHeading, []help.FlagGroup{{Flags: sharedFlags(all)}})
	for i, c := range all {
		if i == 0 || c.category != all[i-1].category {
			page.Add("## %s", c.category)
		}
		arguments, aside, _ := strings.Cut(c.ArgsUsage, "  ")
		synopsis := strings.TrimSpace(reference.Code(strings.TrimSpace("mirrormq "+c.path+" "+arguments)) + " " + strings.TrimSpace(aside))
		page.Add("### %s\n\n%s: %s.", c.path, synopsis, reference.Text(c.Usage))
		page.addFlags(c.path, help.Arrange(c.Command, layouts[c.path]))
	}
	page.Check(t, "../../docs/reference/commands.md")
}

// keyOf returns a text that is equal for flags with equal descriptions.
func keyOf(f cli.Flag) string { return fmt.Sprintf("%q", help.Describe(f)) }

// sharedFlags returns the flags that many commands have. If a name has several descriptions, it takes the commonest.
func sharedFlags(all []listedCommand) (shared []cli.Flag) {
	uses, commonest := map[string]int{}, map[string]cli.Flag{}
	for _, c := range all {
		for _, f := range c.VisibleFlags() {
			uses[keyOf(f)]++
			if best := commonest[f.Names()[0]]; uses[keyOf(f)] >= sharedFrom && (best == nil || uses[keyOf(f)] > uses[keyOf(best)]) {
				commonest[f.Names()[0]] = f
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(commonest)) {
		shared = append(shared, commonest[name])
	}
	return shared
}

// flagPage is a page that avoids repeating flags.
type flagPage struct {
	*reference.Page
	homes map[string]string // the first heading under which a flag stands, by keyOf
}

// addFlags adds a table of flags, and links to those that earlier tables have.
func (p flagPage) addFlags(heading string, groups []help.FlagGroup) {
	elsewhere := map[string][]string{}
	for _, group := range groups {
		for _, f := range group.Flags {
			home := cmp.Or(p.homes[keyOf(f)], heading)
			p.homes[keyOf(f)], elsewhere[home] = home, append(elsewhere[home], "--"+f.Names()[0])
		}
	}
	maps.DeleteFunc(elsewhere, func(home string, names []string) bool {
		return home == heading || (home != sharedHeading && len(names) < linkedFrom)
	})
	var rows [][]string
	for i, group := range groups {
		titled := i == 0
		for _, f := range group.Flags {
			if elsewhere[p.homes[keyOf(f)]] != nil {
				continue
			}
			if !titled {
				rows, titled = append(rows, []string{"**" + group.Title + "**", "", "", ""}), true
			}
			d := help.Describe(f)
			rows = append(rows, []string{reference.Code(d.Name), reference.Text(d.Usage), reference.Text(d.Default), reference.Code(d.Variables...)})
		}
	}
	p.Table([]string{"flag", "meaning", "default", "variable"}, rows)
	for _, home := range slices.Sorted(maps.Keys(elsewhere)) {
		lead := "As in "
		if home == sharedHeading {
			lead = ""
		}
		p.Add("%s%s: %s.", lead, linkTo(home), reference.Code(elsewhere[home]...))
	}
}
