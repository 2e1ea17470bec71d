package serve

import "github.com/mirrormq/mirrormq/internal/base"

// parserLine matches the prefix of an error of the YAML library. The line number in that prefix is
// unreliable: it may be missing, or too low by one.
var parserLine = base.LazyRegexp(`^yaml: (line \d+: )?`)

// yamlProblem returns an error of the YAML library without its prefix.
func yamlProblem(err error) string { return parserLine().ReplaceAllString(err.Error(), "") }
