// Package rabbitconf translates a rabbitmq.conf into flags for `mirrormq serve`. It also lists the
// settings that have no matching flag, each with the reason, and marks those whose omission weakens
// security. It reads files as RabbitMQ 3.13 does.
package rabbitconf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/mirrormq/mirrormq/internal/savedtext"
)

// Setting is a line of a rabbitmq.conf.
type Setting struct {
	File       string // "" for the main file
	Line       int
	Key, Value string
}

// Place returns the setting's line number. For an included file it adds the file's name.
func (s Setting) Place() string { return strings.TrimSpace(fmt.Sprintf("%s line %d", s.File, s.Line)) }

const (
	maxFiles    = 1000    // maximum number of included files
	maxFileSize = 1 << 20 // maximum size of an included file or of a value, in bytes
	maxDepth    = 16      // maximum nesting of includes, and of references between values
)

var (
	errErlang = errors.New("the file has the older format with Erlang terms (rabbitmq.config, advanced.config): only lines of the form key = value are read")

	includeLine = regexp.MustCompile(`^include\s+([^=#]+?)\s*(#.*)?$`)
	validKey    = regexp.MustCompile(`^[!-~]+$`)
	// quotedValue matches a value in single quotes, which may span lines. Double quotes are ordinary
	// characters.
	quotedValue = regexp.MustCompile(`^[ \t]*(?:'''\n*((?s).*?)\n*'''|'([^']*)')[ \t]*(?:#.*)?(?:\n|$)`)
	fileValue   = regexp.MustCompile(`^\$\(<\s*(.+?)\s*\)$`)
	reference   = regexp.MustCompile(`\$\(([^)]+)\)`)
)

// Parse parses the given text, which is the content of the file at the given path, and also the files
// that the text includes. If the file is named rabbitmq.conf, Parse also reads the directory conf.d
// beside it. The last value of a key wins. If an include line matches no file, Parse returns that line
// as a setting with the key "include".
func Parse(path, text string) ([]Setting, error) {
	p, dir := &parser{index: make(map[string]int)}, filepath.Dir(path)
	if err := p.parse("", dir, text, 0); err != nil {
		return nil, err
	}
	if filepath.Base(path) == "rabbitmq.conf" {
		if _, err := p.include(filepath.Join(dir, "conf.d", "*.conf"), 1); err != nil {
			return nil, err
		}
	}
	for i := range p.settings {
		if err := p.expand(&p.settings[i], 0); err != nil {
			return nil, err
		}
	}
	return p.settings, nil
}

type parser struct {
	settings []Setting
	index    map[string]int // maps a key to its position in settings
	files    int            // number of files included so far
}

func (p *parser) parse(file, dir, text string, depth int) error {
	for number := 1; text != ""; {
		s := Setting{File: file, Line: number}
		line, rest, _ := strings.Cut(text, "\n")
		line = strings.TrimSpace(line)
		var err error
		switch included := includeLine.FindStringSubmatch(line); {
		case line == "", line[0] == '#':
		case len(p.settings) == 0 && (line[0] == '[' || line[0] == '%'):
			err = errErlang
		case included != nil:
			var found bool
			if found, err = p.include(resolve(dir, included[1]), depth+1); err != nil {
				return err
			} else if !found {
				s.Key, s.Value = "include", included[1]
				p.settings = append(p.settings, s)
			}
		default:
			rest, err = p.setting(s, dir, text)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.Place(), err)
		}
		number += strings.Count(text[:len(text)-len(rest)], "\n")
		text = rest
	}
	return nil
}

// setting reads the setting at the start of text, and returns the text after it.
func (p *parser) setting(s Setting, dir, text string) (rest string, err error) {
	line, rest, _ := strings.Cut(text, "\n")
	key, value, found := strings.Cut(line, "=")
	if s.Key = strings.TrimSpace(key); !found || !validKey.MatchString(s.Key) {
		return "", fmt.Errorf("want key = value, not %q", s.Key)
	}
	value, _, _ = strings.Cut(value, "#")
	s.Value = strings.TrimSpace(value)
	if quoted := quotedValue.FindStringSubmatch(text[len(key)+1:]); quoted != nil {
		s.Value, rest = quoted[1]+quoted[2], text[len(key)+1+len(quoted[0]):]
	}
	if named := fileValue.FindStringSubmatch(s.Value); named != nil {
		content, err := readFile(resolve(dir, named[1]))
		if err != nil {
			return "", err
		}
		s.Value = strings.TrimSuffix(content, "\n")
	}
	if earlier, there := p.index[s.Key]; there {
		p.settings[earlier] = s
	} else {
		p.index[s.Key] = len(p.settings)
		p.settings = append(p.settings, s)
	}
	return rest, nil
}

// include reads the files that match a pattern, in name order. It avoids filepath.Glob, which would
// silently skip an unreadable directory.
func (p *parser) include(pattern string, depth int) (found bool, err error) {
	dir := filepath.Dir(pattern)
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return false, err
	}
	for _, e := range entries {
		if matches, _ := filepath.Match(filepath.Base(pattern), e.Name()); !matches {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if p.files++; p.files > maxFiles || depth > maxDepth {
			return false, fmt.Errorf("too many includes at %s: does a file include itself?", path)
		}
		text, err := readFile(path)
		if err == nil {
			err = p.parse(path, dir, text, depth)
		}
		if err != nil {
			return false, err
		}
		found = true
	}
	return found, nil
}

// expand replaces each $(NAME) in a value with the setting or the environment variable of that name.
func (p *parser) expand(s *Setting, depth int) error {
	for _, match := range reference.FindAllStringSubmatch(s.Value, -1) {
		name := strings.TrimSpace(match[1])
		value, known := os.LookupEnv(name)
		switch i, isKey := p.index[name]; {
		case depth > maxDepth:
			return fmt.Errorf("%s: %s refers to itself", s.Place(), s.Key)
		case isKey:
			if err := p.expand(&p.settings[i], depth+1); err != nil {
				return err
			}
			value = p.settings[i].Value
		case !known:
			return fmt.Errorf("%s: %s needs the environment variable %s: set it as it is set for RabbitMQ", s.Place(), s.Key, name)
		}
		if s.Value = strings.Replace(s.Value, match[0], value, 1); len(s.Value) > maxFileSize {
			return fmt.Errorf("%s: the value of %s is too long", s.Place(), s.Key)
		}
	}
	return nil
}

func resolve(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

func readFile(path string) (string, error) {
	text, err := savedtext.ReadFile(path, maxFileSize)
	if err != nil {
		return "", err
	}
	if err := savedtext.Check(text); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(text), nil
}
