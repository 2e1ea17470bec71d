package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// A reader should not need Go's rules of precedence: write `a || (b && c)`.
func TestMixedConditionsHaveParentheses(t *testing.T) {
	for _, s := range sources(t) {
		if s.made {
			continue
		}
		for _, operand := range bareConjunctions(s.file) {
			t.Errorf("%s: the condition mixes && and ||: put parentheses around the part with &&", s.position(operand))
		}
	}
}

// bareConjunctions returns the operands of || that use && without parentheses.
func bareConjunctions(tree ast.Node) (bare []ast.Expr) {
	for node := range ast.Preorder(tree) {
		or, ok := node.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
				bare = append(bare, and)
			}
		}
	}
	return bare
}

func TestBareConjunctionsAreFound(t *testing.T) {
	for condition, want := range map[string]int{
		"a || b || c":      0,
		"a || (b && c)":    0,
		"(a || b) && c":    0,
		"a || b && c":      1,
		"a && b || c && d": 2,
		"f(a && b || c)":   1,
	} {
		tree, err := parser.ParseExpr(condition)
		testsupport.Must(t, err)
		if got := len(bareConjunctions(tree)); got != want {
			t.Errorf("%s: %d operands lack parentheses, want %d", condition, got, want)
		}
	}
}
