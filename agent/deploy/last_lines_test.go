package deploy

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestLastLines(t *testing.T) {
	const frame = "    at Module._load (node:internal/modules/cjs/loader:1051:27)\n"
	const pythonFrame = "  File \"/app/main.py\", line 3, in f\n    g()\n"
	const goFrame = "main.f()\n\t/app/main.go:3 +0x1d\n"
	repeat := strings.Repeat
	for name, c := range map[string]struct{ log, want string }{
		"a short log stays as it is":       {"one\n\n" + repeat(frame, 4), "one\n\n" + repeat(frame, 4)},
		"a log without a trace is cut off": {"first\n" + repeat("line\n", 10), repeat("line\n", 10)},
		"Node.js": {
			"listening\n  throw err;\n  ^\n\nError: Cannot find module 'express'\nRequire stack:\n- /app/index.js\n" +
				repeat(frame, 10) + "  code: 'MODULE_NOT_FOUND',\n  requireStack: [ '/app/index.js' ]\n}\n\nNode.js\n",
			"  ^\nError: Cannot find module 'express'\nRequire stack:\n- /app/index.js\n" + frame +
				"    ... 9 more frames\n  code: 'MODULE_NOT_FOUND',\n  requireStack: [ '/app/index.js' ]\n}\nNode.js\n",
		},
		"Node.js with many lines after the cause": {
			"Error [ERR_MODULE_NOT_FOUND]: Cannot find package 'x'\n" + repeat(frame, 9) + repeat("npm error\n", 10),
			"Error [ERR_MODULE_NOT_FOUND]: Cannot find package 'x'\n...\n" + repeat("npm error\n", 10),
		},
		"Python has the cause at the end": {
			"ValueError: handled\nTraceback (most recent call last):\n" + repeat(pythonFrame, 9) + "KeyError: 'A'\n",
			"    g()\n" + repeat(pythonFrame, 4) + "KeyError: 'A'\n",
		},
		"Go": {"panic: no A\n\n" + repeat(goFrame, 5), "panic: no A\n" + repeat(goFrame, 5)},
	} {
		got := LastLines(strings.Split(strings.TrimSuffix(c.log, "\n"), "\n"))
		if diff := cmp.Diff(c.want, strings.Join(got, "\n")+"\n"); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
