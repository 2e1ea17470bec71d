package command

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
)

// suggestion is a possible completion, with a description that the shell may show.
type suggestion struct{ text, about string }

// suggester finds the completions of the last word of a command line.
type suggester struct {
	app   *cli.App
	path  []string // the command and its subcommands
	at    *cli.Command
	given map[string]string // flag values, keyed by the flag's first name
	args  []string
	// ask fetches the names of one kind of object, such as "queues", from a broker.
	ask func(s *suggester, things, prefix string) []suggestion
}

// suggest returns the completions of the last word. That word may be empty. The second result is true
// if the shell should complete file names instead.
func (s *suggester) suggest(words []string) (list []suggestion, files bool) {
	before, current := words[:len(words)-1], words[len(words)-1]
	pending, flags := s.read(before)
	name, value, assigned := strings.Cut(current, "=")
	switch {
	case pending != nil:
		list, files = s.valuesOf(pending, current)
	case flags && assigned && strings.HasPrefix(current, "-"):
		if f := cmdline.FlagOf(s.at, name); f != nil {
			list, files = s.valuesOf(f, value)
			for i := range list {
				list[i].text = name + "=" + list[i].text
			}
		}
	case flags && strings.HasPrefix(current, "-"):
		list = s.flags()
	case len(s.at.Subcommands) > 0:
		for _, c := range s.at.VisibleCommands() {
			list = append(list, suggestion{c.Name, c.Usage})
		}
	default:
		list, files = s.arguments(current)
	}
	return slices.DeleteFunc(list, func(o suggestion) bool { return !strings.HasPrefix(o.text, current) }), files
}

// read parses the words before the word that is being completed. It returns the flag that still
// needs a value, if any, and reports whether the next word may be a flag.
func (s *suggester) read(words []string) (pending cli.Flag, flags bool) {
	s.at, s.given, flags = cmdline.Root(s.app), map[string]string{}, true
	for _, word := range words {
		switch {
		case pending != nil:
			s.given[pending.Names()[0]], pending = word, nil
		case flags && word == "--":
			flags = false
		case flags && len(word) > 1 && word[0] == '-':
			f := cmdline.FlagOf(s.at, word)
			if _, value, has := strings.Cut(word, "="); f != nil && has {
				s.given[f.Names()[0]] = value
			} else if f != nil && cmdline.TakesValue(s.at, word) {
				pending = f
			} else if f != nil {
				s.given[f.Names()[0]] = "true"
			}
		case len(s.path) == 0 && word == "help":
		case len(s.at.Subcommands) > 0:
			if sub := s.at.Command(word); sub != nil {
				s.at, s.path = sub, append(s.path, word)
			}
		default:
			s.args = append(s.args, word)
		}
	}
	return pending, flags
}

// flags returns the command's flags that are repeatable or not yet given.
func (s *suggester) flags() []suggestion {
	list := []suggestion{{"--help", "show help"}}
	for _, f := range s.at.Flags {
		_, given := s.given[f.Names()[0]]
		_, repeated := f.(*cli.StringSliceFlag)
		if hidden, can := f.(cli.VisibleFlag); (can && !hidden.IsVisible()) || (given && !repeated) {
			continue
		}
		list = append(list, suggestion{"--" + f.Names()[0], strings.ReplaceAll(usageOf(f), "`", "")})
	}
	return list
}

func usageOf(f cli.Flag) string {
	if documented, can := f.(cli.DocGenerationFlag); can {
		return documented.GetUsage()
	}
	return ""
}

// flagWordsOf lists the values of flags that take keywords.
var flagWordsOf = map[string]string{
	"output": "body raw json offsets", "ack-quorum": "majority all leader", "tags": "administrator monitoring management",
	"fsync": "always interval never", "log-level": "debug info warn error", "log-format": "text json",
	"apply-to": "queues exchanges all classic_queues quorum_queues streams",
}

// placeholder matches the name of the value in a flag's usage text, such as `QUEUE`.
var placeholder = regexp.MustCompile("`([^`]+)`")

func (s *suggester) valuesOf(f cli.Flag, prefix string) ([]suggestion, bool) {
	name := f.Names()[0]
	words := cmp.Or(flagWordsOf[name], strings.Join(argflags.Choices(name), " "))
	if _, is := f.(*cli.BoolFlag); is {
		words = "true false"
	}
	if name == "type" && slices.Contains(s.path, "queue") {
		words = "classic quorum"
	} else if name == "type" && slices.Contains(s.path, "exchange") {
		words = "direct fanout topic headers"
	} else if name == "type" {
		words = ""
	}
	if words != "" {
		return wordsOf(words), false
	}
	if of := placeholder.FindStringSubmatch(usageOf(f)); of != nil {
		return s.things(of[1], prefix)
	}
	return nil, false
}

func wordsOf(words string) (list []suggestion) {
	for _, word := range strings.Fields(words) {
		list = append(list, suggestion{text: word})
	}
	return list
}

// arguments completes the next positional argument, based on its placeholder in ArgsUsage.
func (s *suggester) arguments(prefix string) ([]suggestion, bool) {
	places := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(s.at.ArgsUsage))
	if (s.path[0] == "publish" && (s.given["exchange"] != "" || s.given["routing-key"] != "")) || len(places) == 0 {
		return nil, false
	}
	place := places[min(len(s.args), len(places)-1)]
	switch {
	case place == "…" && len(places) > 1:
		place = places[len(places)-2]
	case len(s.args) >= len(places):
		return nil, false
	case place == "NAME":
		place = s.named()
	case place == "DESTINATION" && s.given["to-exchange"] != "":
		place = "EXCHANGE"
	case place == "DESTINATION":
		place = "QUEUE"
	}
	return s.things(place, prefix)
}

// named returns the kind of object that the placeholder NAME refers to, or "" if the command creates
// the object.
func (s *suggester) named() string {
	if slices.ContainsFunc(s.path, func(word string) bool { return word == "declare" || word == "add" }) {
		return ""
	}
	for _, noun := range []string{"queue", "exchange", "user", "vhost", "shovel", "policy"} {
		if slices.ContainsFunc(s.path, func(word string) bool { return strings.TrimSuffix(word, "s") == noun }) {
			return strings.ToUpper(noun)
		}
	}
	return ""
}

// things returns the completions for a placeholder such as QUEUE. It also reports whether the shell
// should complete file names instead.
func (s *suggester) things(place, prefix string) ([]suggestion, bool) {
	switch place {
	case "DIR", "PATH", "FILE":
		return nil, true
	case "TAG":
		return wordsOf(flagWordsOf["tags"]), false
	case "QUEUE", "EXCHANGE", "USER", "VHOST", "SHOVEL", "POLICY", "BROKER", "GROUP":
		things := strings.ToLower(place) + "s"
		if place == "POLICY" && s.given["operator"] != "" {
			things = "operator-policies"
		} else if place == "POLICY" {
			things = "policies"
		}
		list := s.ask(s, things, prefix)
		base.SortStable(list, func(a, b suggestion) int { return cmp.Compare(a.text, b.text) })
		return slices.DeleteFunc(list, func(o suggestion) bool { return strings.ContainsFunc(o.text, ui.IsControl) }), false
	}
	return nil, false
}
