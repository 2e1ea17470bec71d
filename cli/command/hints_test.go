package command

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// userTexts returns the texts that users may see, by their file: the strings of the Go code, the web page's sources,
// the alerts, and the chart's notes.
func userTexts(t *testing.T) map[string][]string {
	texts := map[string][]string{}
	for _, root := range []string{"broker", "cli", "internal/model", "internal/rabbitmqadmin", "packaging/monitoring", "packaging/chart/templates/NOTES.txt"} {
		testsupport.Must(t, filepath.WalkDir(filepath.Join("..", "..", root), func(path string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case slices.Contains([]string{"node_modules", "testdata", "clitest"}, entry.Name()):
				return filepath.SkipDir
			case strings.HasSuffix(path, "_test.go"), !slices.Contains([]string{".go", ".tsx", ".yaml", ".txt"}, filepath.Ext(path)):
				return nil
			}
			source, err := os.ReadFile(path)
			texts[path] = []string{string(source)}
			if filepath.Ext(path) == ".go" {
				texts[path] = stringsOf(source)
			}
			return err
		}))
	}
	return texts
}

// lineCall matches a call of ui.CommandLine, with its command and the rest of its line.
var lineCall = regexp.MustCompile(`ui\.CommandLine\("([a-z -]+)"((?:[^()\n]|\([^()\n]*\))*)\)`)

// stringsOf returns the string literals of Go code, and the commands that it builds with ui.CommandLine.
func stringsOf(source []byte) (list []string) {
	for _, call := range lineCall.FindAllStringSubmatch(string(source), -1) {
		list = append(list, "mirrormq "+call[1]+" "+strings.Join(regexp.MustCompile(`--[a-z-]+`).FindAllString(call[2], -1), " "))
	}
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
		if text, err := strconv.Unquote(literal); kind == token.STRING && err == nil {
			list = append(list, text)
		}
	}
	return list
}

var (
	// ownCommand matches a command of ours, up to the end of its clause.
	ownCommand = regexp.MustCompile(`(?m)(?:^|[\s("'>])mirrormq ([a-z](?:[^\n,;:.|()<>"` + "`" + `]|[,:.]\w)*)`)
	// toolCommand matches a command of RabbitMQ's tools. Only a name with an underscore can be told from prose.
	toolCommand = regexp.MustCompile(`\b(rabbitmqctl|rabbitmq-[a-z]+) ([a-z]+_[a-z_]+)`)
)

func TestEveryCommandThatATextNamesExists(t *testing.T) {
	commands, checked := everyCommand(), 0
	for file, texts := range userTexts(t) {
		text := strings.Join(texts, "\n")
		for _, found := range toolCommand.FindAllStringSubmatch(text, -1) {
			if clitest.Run(t, "", found[1], "help", found[2]).Code != exit.OK {
				t.Errorf("%s names %q, which is no command", file, found[0])
			}
		}
		for _, found := range ownCommand.FindAllStringSubmatch(text, -1) {
			words, path := strings.Fields(strings.TrimSuffix(found[1], "'")), ""
			if words[0] == "help" || strings.HasPrefix(words[0], "rabbitmq") || strings.HasSuffix(file, "completion.go") {
				continue
			}
			for len(words) > 0 && commands[strings.TrimSpace(path+" "+words[0])] != nil {
				path, words = strings.TrimSpace(path+" "+words[0]), words[1:]
			}
			checked++
			command := commands[path]
			if len(words) > 0 && len(command.Subcommands) > 0 && command.Action == nil && !strings.HasPrefix(words[0], "-") {
				t.Errorf("%s names mirrormq %s, but there is no command %q", file, found[1], path+" "+words[0])
			}
			for _, word := range words {
				if word == "--" || word == "mirrormq" {
					break
				}
				if strings.HasPrefix(word, "--") && word != "--help" && word != "--all" && cmdline.FlagOf(command, word) == nil {
					t.Errorf("%s names mirrormq %s, but that command has no flag %s", file, found[1], word)
				}
			}
		}
	}
	if checked < 300 {
		t.Errorf("found %d commands in the texts, want at least 300", checked)
	}
}
