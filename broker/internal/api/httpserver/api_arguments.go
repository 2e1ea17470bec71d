package httpserver

import (
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
)

// knownArgument is an element of GET /api/arguments.
type knownArgument struct {
	*catalogue.Argument
	// PolicyTypes lists the queue types that a policy with this key applies to. It skips the others altogether.
	PolicyTypes []string `json:"policy_types"`
}

// knownArguments lists the arguments and policy keys, from which the page builds its forms.
func knownArguments(w http.ResponseWriter, _ *http.Request, _ []string) {
	var known []knownArgument
	for _, a := range catalogue.All() {
		known = append(known, knownArgument{a, slices.DeleteFunc([]string{"classic", "quorum", "stream"}, a.SkipsAsPolicy)})
	}
	writeJSON(w, known)
}
