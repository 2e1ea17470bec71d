package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

// The statement before a condition must assign something that the condition reads, as in
// `if err := f(); err != nil`. A reader looks for no other statement there, so any other needs its own line.
func TestNoStatementHidesInACondition(t *testing.T) {
	for _, s := range sources(t) {
		if s.made {
			continue
		}
		for _, statement := range hiddenStatements(s.file) {
			t.Errorf("%s: the condition doesn't use the statement before it: give the statement its own line", s.position(statement))
		}
	}
}

// hiddenStatements returns the statements in the heads of ifs and switches that their conditions don't use.
func hiddenStatements(file *ast.File) []ast.Stmt {
	var hidden []ast.Stmt
	ast.Inspect(file, func(node ast.Node) bool {
		statement, conditions := head(node)
		if statement != nil && !readsAny(conditions, assigned(statement)) {
			hidden = append(hidden, statement)
		}
		return true
	})
	return hidden
}

// head returns the statement that begins an if or a switch, and the conditions that follow it.
func head(node ast.Node) (ast.Stmt, []ast.Node) {
	switch node := node.(type) {
	case *ast.IfStmt:
		conditions := []ast.Node{node.Cond}
		for next, chained := node.Else.(*ast.IfStmt); chained; next, chained = next.Else.(*ast.IfStmt) {
			conditions = append(conditions, next.Cond)
		}
		return node.Init, conditions
	case *ast.TypeSwitchStmt:
		return node.Init, []ast.Node{node.Assign}
	case *ast.SwitchStmt:
		if node.Tag != nil {
			return node.Init, []ast.Node{node.Tag}
		}
		var conditions []ast.Node
		for _, clause := range node.Body.List {
			for _, condition := range clause.(*ast.CaseClause).List {
				conditions = append(conditions, condition)
			}
		}
		return node.Init, conditions
	}
	return nil, nil
}

// assigned returns the source text of each variable, field or element that a statement assigns to.
func assigned(statement ast.Stmt) []string {
	var targets []string
	switch statement := statement.(type) {
	case *ast.IncDecStmt:
		targets = append(targets, types.ExprString(statement.X))
	case *ast.AssignStmt:
		for _, target := range statement.Lhs {
			targets = append(targets, types.ExprString(target))
		}
	}
	return targets
}

func readsAny(conditions []ast.Node, targets []string) bool {
	for _, condition := range conditions {
		for node := range ast.Preorder(condition) {
			expression, ok := node.(ast.Expr)
			if ok && slices.Contains(targets, types.ExprString(expression)) {
				return true
			}
		}
	}
	return false
}

func TestHiddenStatementsAreFound(t *testing.T) {
	hides := map[string]bool{
		`if err := f(); err != nil {}`:         false,
		`if c.count++; c.count > 3 {}`:         false,
		`if n, ok := f(); a {} else if ok {}`:  false,
		`switch n := f(); { case a, n > 0: }`:  false,
		`switch v := f(); v.(type) {}`:         false,
		`if c.vhost = "/"; named {}`:           true,
		`if c.vhost = "/"; c.named {}`:         true,
		`if l.Hold(1); l.continues {}`:         true,
		`if n := f(); a { use(n) }`:            true,
		`if a {} else if count++; b {}`:        true,
		`switch count++; kind {}`:              true,
		`switch n := f(); { case a: use(n) }`:  true,
		`switch count++; message.(type) {}`:    true,
		`go func() { if count++; named {} }()`: true,
	}
	for statement, want := range hides {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() { "+statement+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(hiddenStatements(file)) > 0; got != want {
			t.Errorf("%s: hides a statement: %v, want %v", statement, got, want)
		}
	}
}
