package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"
)

// usualBlock is what the services of a stack often share. docs/reference/compose.md says how many of them fit.
const usualBlock = `x-usual: &usual
  logging: {driver: json-file, options: {max-size: 10m, max-file: "3"}}
  healthcheck: {test: [CMD, wget, localhost], interval: 10s, timeout: 3s, retries: 3}
  deploy:
    resources: {limits: {cpus: "1", memory: 256M}}
    update_config: {parallelism: 1, delay: 5s, order: start-first, failure_action: rollback}
`

// TestBombs: files that would need endless time or memory are refused quickly, or result in a small stack, and need
// less than 256 MiB. "large" is a legitimate file, half as large as the limit.
func TestBombs(t *testing.T) {
	const most = 256 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(most))
	service := "services: {a: {image: a}}\n"
	repeat := func(n int, line func(i int) string) string {
		var b strings.Builder
		for i := range n {
			b.WriteString(line(i))
		}
		return b.String()
	}
	laughs := func(open, item, end string) string {
		return "x-0: &a0 " + open + "lol" + end + "\n" + repeat(12, func(i int) string {
			return fmt.Sprintf("x-%d: &a%d %s%s%s\n", i+1, i+1, open,
				strings.TrimSuffix(strings.Repeat(fmt.Sprintf(item, i), 9), ", "), end)
		})
	}
	for name, bomb := range map[string]struct {
		files map[string]string
		env   []string
		want  string // part of the error, "" if the file is valid but unusual
	}{
		"aliases": {
			files: map[string]string{"": laughs("[", "*a%d, ", "]") + service}, want: "more than 30000 nodes",
		},
		"merges": {
			files: map[string]string{
				"": "x-0: &a0 {k: v}\n" + repeat(40,
					func(i int) string { return fmt.Sprintf("x-%d: &a%d {<<: [*a%d, *a%d]}\n", i+1, i+1, i, i) }) +
					service,
			}, want: "more than 30000 nodes",
		},
		"long text": {
			files: map[string]string{
				"": "x-a: &a " + strings.Repeat("x", 1<<20) + "\nx-b: [" + strings.Repeat("*a, ", 1000) + "]\n" +
					service,
			}, want: "MiB",
		},
		"alias in itself": {files: map[string]string{"": "x-a: &a [*a]\n" + service}, want: "contains itself"},
		"deep lists": {
			files: map[string]string{
				"": "x-a: " + strings.Repeat("[", 9000) + strings.Repeat("]", 9000) + "\n" + service,
			}, want: "levels deep",
		},
		"very deep lists": {files: map[string]string{"": "x-a: " + strings.Repeat("[", 1<<20)}, want: "yaml"},
		"deep blocks": {
			files: map[string]string{
				"": "x-a:\n" + repeat(1000, func(i int) string { return strings.Repeat(" ", i+1) + "a:\n" }) + service,
			}, want: "levels deep",
		},
		"many services": {
			files: map[string]string{
				"": "services:\n" + repeat(32000, func(i int) string { return fmt.Sprintf("  s%d: {image: a}\n", i) }),
			}, want: "more than 30000 nodes",
		},
		"huge file": {files: map[string]string{"": strings.Repeat("#\n", 3<<20)}, want: "more than 4096 KiB"},
		"extends chain": {
			files: map[string]string{
				"": "services:\n  s0: {image: a}\n" + repeat(2000,
					func(i int) string {
						return fmt.Sprintf("  s%d: {extends: s%d, environment: {V%d: x}}\n", i+1, i, i)
					}),
			}, want: "more than 30000 nodes",
		},
		"extends cycle": {
			files: map[string]string{"": "services:\n  a: {extends: b}\n  b: {extends: a}\n"}, want: "Circular",
		},
		"extends itself": {
			files: map[string]string{"": "services:\n  a: {extends: {file: compose.yaml, service: a}}\n"},
			want:  "Circular",
		},
		"include cycle": {
			files: map[string]string{"": "include: [b.yaml]\n", "b.yaml": "include: [compose.yaml]\n"}, want: "cycle",
		},
		"include fan": {
			files: map[string]string{
				"": "include: [b.yaml, b.yaml]\n", "b.yaml": "include: [c.yaml, c.yaml]\n",
				"c.yaml": "include: [d.yaml, d.yaml, d.yaml, d.yaml, d.yaml, d.yaml, d.yaml, d.yaml, d.yaml, d.yaml]\n",
				"d.yaml": "include: [e.yaml, e.yaml, e.yaml, e.yaml, e.yaml, e.yaml, e.yaml, e.yaml, e.yaml, e.yaml]\n",
				"e.yaml": service,
			}, want: "more than 200 times",
		},
		"include device": {files: map[string]string{"": "include: [/dev/zero]\n"}, want: "device"},
		"env device": {
			files: map[string]string{"": "services: {a: {image: a, env_file: /dev/zero}}\n"}, want: "device",
		},
		"secret device": {
			files: map[string]string{"": "services: {a: {image: a}}\nsecrets: {s: {file: /dev/zero}}\n"},
			want:  "device",
		},
		"env doubles": {
			files: map[string]string{
				"": "services: {a: {image: a, env_file: b.env}}\n",
				"b.env": "V0=xxxxxxxx\n" + repeat(60,
					func(i int) string { return fmt.Sprintf("V%d=$V%d${V%d}\n", i+1, i, i) }),
			}, want: "more than 1024 KiB",
		},
		".env doubles": {
			files: map[string]string{
				"": service, ".env": "V0=xxxxxxxx\n" + repeat(60,
					func(i int) string { return fmt.Sprintf("V%d=$V%d${V%d}\n", i+1, i, i) }),
			}, want: "more than 1024 KiB",
		},
		"long variable": {
			files: map[string]string{"": "services: {a: {image: a}}\nx-a: [" + strings.Repeat("$LONG, ", 3000) + "]\n"},
			env:   []string{"LONG=" + strings.Repeat("x", 100<<10)}, want: "MiB of text",
		},
		"nested defaults": {
			files: map[string]string{
				"": "services: {a: {image: \"" + strings.Repeat("${A:-", 10000) + strings.Repeat("}", 10000) + "\"}}\n",
			}, want: "more than 200 variables",
		},
		"two hundred deep": {
			files: map[string]string{
				"": "services: {a: {image: \"" + strings.Repeat("${A:-", 200) + "x" + strings.Repeat("}", 200) +
					"\"}}\n",
			},
		},
		"two hundred long": {
			files: map[string]string{
				"": "services: {a: {image: a, hostname: \"" + strings.Repeat("${A:-b}", 200) + "\"}}\n",
			},
		},
		"port range": {
			files: map[string]string{
				"": "services: {a: {image: a, ports: [" + repeat(200,
					func(i int) string { return fmt.Sprintf("\"1-65535:%d\", ", i+1) }) + "]}}\n",
			}, want: "more than 30000 nodes",
		},
		"variable ports": {
			files: map[string]string{
				"": "services: {a: {image: a, ports: [" + repeat(200,
					func(i int) string { return fmt.Sprintf("\"$R:%d\", ", i+1) }) + "]}}\n",
			}, env: []string{"R=1-65535"}, want: "ports",
		},
		"long list": {
			files: map[string]string{"": service + "x-a: [" + strings.Repeat("a,", 2_000_000) + "]\n"},
			want:  "more than 30000 nodes",
		},
		"long block list": {
			files: map[string]string{"": service + "x-a:\n" + strings.Repeat("-\n", 2_000_000)},
			want:  "more than 30000 nodes",
		},
		"many documents": {
			files: map[string]string{"": service + strings.Repeat("---\n", 1_000_000)},
			want:  "more than 30000 nodes",
		},
		"long strings": {
			files: map[string]string{"": service + "x-a: |\n" + strings.Repeat("  [a, b: c],\n", 300_000)},
		},
		"400 usual services": {files: map[string]string{
			"": usualBlock + "services:\n" + repeat(400, func(i int) string {
				return fmt.Sprintf("  s%d: {<<: *usual, image: a, environment: {A: 1, B: 2, C: 3, D: 4, E: 5}}\n", i)
			})}},
		"large": {files: map[string]string{"": "services:\n" + repeat(400, func(i int) string {
			return fmt.Sprintf("  s%d: {image: \"a:${T:-1}\", environment: {A: 1, B: 2, C: 3}, ports: [\"%d:80\"], "+
				"networks: {n: {aliases: [x%d]}}, deploy: {replicas: 2, placement: {constraints: "+
				"[node.role==worker]}}}\n", i, i+1, i)
		}) + "networks: {n: }\n"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for file, text := range bomb.files {
				if file == "" {
					file = "compose.yaml"
				}
				if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			began := time.Now()
			_, err := Load(t.Context(),
				Source{Files: []string{filepath.Join(dir, "compose.yaml")}, Stack: "shop", Env: bomb.env})
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			t.Logf("%d MiB, %v: %.200v", (m.Sys-m.HeapReleased)>>20, time.Since(began).Round(time.Millisecond), err)
			if m.Sys-m.HeapReleased > most {
				t.Errorf("the process has %d MiB", (m.Sys-m.HeapReleased)>>20)
			}
			if (err == nil) != (bomb.want == "") || (err != nil && !strings.Contains(err.Error(), bomb.want)) {
				t.Errorf("got %.500v, want an error with %q", err, bomb.want)
			}
		})
	}
}
