package house

import (
	"go/ast"
	"go/token"
	"strings"
	"testing"
)

// TestNoStatementInHeader: the header of an if or a switch only declares values, or assigns results of which it tests
// the last, such as err. Any other statement there looks conditional, and is not.
func TestNoStatementInHeader(t *testing.T) {
	for _, s := range sources(t) {
		for _, n := range statementsInHeaders(s.tree) {
			t.Errorf("%s:%d: the header hides a statement: move it to a line of its own", s.path, s.line(n))
		}
	}
}

// statementsInHeaders returns the statements that break the rule of TestNoStatementInHeader.
func statementsInHeaders(file *ast.File) []ast.Node {
	var found []ast.Node
	ast.Inspect(file, func(n ast.Node) bool {
		var init ast.Stmt
		var condition ast.Expr
		switch n := n.(type) {
		case *ast.IfStmt:
			init, condition = n.Init, n.Cond
		case *ast.SwitchStmt:
			init, condition = n.Init, n.Tag
		}
		if init != nil && !belongsInHeader(init, condition) {
			found = append(found, init)
		}
		return true
	})
	return found
}

// belongsInHeader reports whether init may precede the condition, which is nil for a switch without a tag.
func belongsInHeader(init ast.Stmt, condition ast.Expr) bool {
	assignment, ok := init.(*ast.AssignStmt)
	if !ok {
		return false
	}
	if assignment.Tok == token.DEFINE {
		return true
	}
	if assignment.Tok != token.ASSIGN || len(assignment.Rhs) != 1 || condition == nil {
		return false
	}
	results := assignment.Lhs
	last, ok := results[len(results)-1].(*ast.Ident)
	if !ok {
		return false
	}
	if len(results) == 1 && !namesOutcome(last.Name) {
		return false
	}
	return mentions(condition, last.Name)
}

// namesOutcome reports whether a variable's name says that it holds success or failure: ok, err, closeErr.
func namesOutcome(name string) bool {
	return name == "ok" || strings.Contains(strings.ToLower(name), "err")
}

func mentions(e ast.Expr, name string) bool {
	for n := range ast.Preorder(e) {
		if id, ok := n.(*ast.Ident); ok && id.Name == name {
			return true
		}
	}
	return false
}

// TestNoBareAndInOr: a reader does not have to recall that && binds more tightly than ||.
func TestNoBareAndInOr(t *testing.T) {
	for _, s := range sources(t) {
		for _, n := range bareAnds(s.tree) {
			t.Errorf("%s:%d: && inside ||: give that part a name, or put it in parentheses", s.path, s.line(n))
		}
	}
}

// bareAnds returns the && expressions that are operands of ||, and have no parentheses.
func bareAnds(file *ast.File) []ast.Node {
	var found []ast.Node
	for n := range ast.Preorder(file) {
		or, ok := n.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
				found = append(found, and)
			}
		}
	}
	return found
}

// TestConditionRulesFindViolations: both rules find violations, and accept the usual forms.
func TestConditionRulesFindViolations(t *testing.T) {
	for _, c := range []struct {
		name, body       string
		statements, ands int
	}{
		{"no header", "if a {}; switch {}", 0, 0},
		{"declaration", "if v, ok := m[k]; v > 0 {}", 0, 0},
		{"declaration in a switch", "switch v := f(); {}", 0, 0},
		{"tested error", "if err = f(); err != nil {}", 0, 0},
		{"tested error with another name", "if closeErr = f(); errors.Is(closeErr, io.EOF) {}", 0, 0},
		{"tested last result", "if s.v, found = f(); !found {}", 0, 0},
		{"tested in the tag", "switch err = f(); err {}", 0, 0},

		{"call", "if delete(m, k); len(m) == 0 {}", 1, 0},
		{"increment", "if n++; n > 3 {}", 1, 0},
		{"compound assignment", "if n += f(); n > 3 {}", 1, 0},
		{"plain value", "if n = n * 2; n > 3 {}", 1, 0},
		{"field", "if s.err = f(); s.err != nil {}", 1, 0},
		{"untested error", "if err = f(); done {}", 1, 0},
		{"only the first result tested", "if v, err = f(); v > 0 {}", 1, 0},
		{"discarded last result", "if v, _ = f(); v > 0 {}", 1, 0},
		{"two assignments", "if v, err = 1, f(); err != nil {}", 1, 0},
		{"after else", "if a {} else if n++; b {}", 1, 0},
		{"switch without a tag", "switch err = f(); {}", 1, 0},
		{"in a function literal", "g(func() { if n++; a {} })", 1, 0},

		{"parentheses", "_ = a || (b && c)", 0, 0},
		{"|| inside &&", "_ = a && (b || c)", 0, 0},
		{"one operator", "_ = a && b && c; _ = a || b || c", 0, 0},
		{"&& on the right", "_ = a || b && c", 0, 1},
		{"&& on both sides", "if a && b || c && d {}", 0, 2},
		{"deep inside", "g(a && !(b || c && d))", 0, 1},
	} {
		tree := parsed(t, "x.go", "package x\nfunc _() {"+c.body+"}").tree
		if got := len(statementsInHeaders(tree)); got != c.statements {
			t.Errorf("%s: found %d statements in headers, not %d", c.name, got, c.statements)
		}
		if got := len(bareAnds(tree)); got != c.ands {
			t.Errorf("%s: found %d && without parentheses, not %d", c.name, got, c.ands)
		}
	}
}
