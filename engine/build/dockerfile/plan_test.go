package dockerfile

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/containerd/platforms"
	"github.com/google/go-cmp/cmp"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
)

// baseImages are the configurations of the images that tests can name.
const baseImages = `{
	"base": {"config": {"Env": ["PATH=/bin"]}},
	"app": {"config": {"Env": ["PATH=/bin", "A=image"], "Cmd": ["serve"], "Labels": {"a": "1"}, "WorkingDir": "/srv"}},
	"triggers": {"config": {"Env": ["PATH=/bin"], "OnBuild": ["COPY --from=first a b", "ENV T=1"]}},
	"broken": {"config": {"OnBuild": ["FROM base"]}}
}`

func plan(text string, o Options) ([]*Stage, error) {
	var images map[string]dockerspec.DockerOCIImage
	if err := json.Unmarshal([]byte(baseImages), &images); err != nil {
		return nil, err
	}
	o.Platform = platforms.MustParse("linux/amd64")
	o.Image = func(name string) (dockerspec.DockerOCIImage, error) {
		if image, ok := images[name]; ok {
			return image, nil
		}
		return dockerspec.DockerOCIImage{}, fmt.Errorf("no image %s", name)
	}
	return Plan([]byte(text), o)
}

func (f Files) String() string {
	if f.Stage != nil {
		return f.Stage.Name
	}
	return "context:" + f.Context
}

// summary has a line for each stage, and for each step that may change files.
func summary(stages []*Stage) (lines []string) {
	for _, s := range stages {
		lines = append(lines, strings.TrimSpace(s.Name+": "+s.Image))
		for _, step := range s.Steps {
			if c := step.Copy; c != nil {
				lines = append(lines, strings.TrimSpace(fmt.Sprintf("%d copy %s %v %s %s", step.Line, c.From, c.Sources,
					c.Dest, c.Chown)))
				for _, h := range c.Heredocs {
					lines = append(lines, fmt.Sprintf("heredoc %q", h.Data))
				}
			}
			if r := step.Run; r != nil {
				lines = append(lines, strings.TrimSpace(fmt.Sprintf("%d run %q %v %v %s", step.Line, r.Args, r.Env,
					r.Proxies, r.Script)))
				for _, m := range r.Mounts {
					var from *Files
					if m.Content != nil {
						from = &m.Content.From
					}
					lines = append(lines, fmt.Sprintf("%s %q %q %o %v", m.Type, m.Target, m.CacheID, *m.Mode, from))
				}
			}
		}
	}
	return lines
}

type pairs = map[string]string

const rails = `# syntax=docker/dockerfile:1
# check=error=true
ARG RUBY=base
FROM $RUBY AS runtime
WORKDIR /rails
ENV BUNDLE_PATH="/bundle"

FROM runtime AS build
COPY Gemfile Gemfile.lock ./
RUN bundle install
COPY . .

FROM runtime
COPY --chown=rails:rails --from=build "${BUNDLE_PATH}" "${BUNDLE_PATH}"
COPY --chown=rails:rails --from=build /rails /rails
USER 1000:1000
ENTRYPOINT ["/rails/bin/docker-entrypoint"]
EXPOSE 80
CMD ["./bin/rails", "server"]
`

var plans = []struct {
	name, text string
	options    Options
	want       []string
}{
	{"only what the target needs", "FROM absent\nRUN --network=host x\nFROM base AS a\nFROM a AS B\nFROM absent",
		Options{Target: "b"}, []string{"base: base", "a:", "b:"}},
	{"sources by name, number and image",
		"FROM base AS a\nFROM scratch\nCOPY --from=A x .\nCOPY --from=0 x y\nCOPY --from=app x y/.", Options{},
		[]string{"scratch:", "base: base", "a:", "app: app", "stage-1:", "3 copy a [x] /", "4 copy a [x] /y",
			"5 copy app [x] /y/"}},
	{"a stage with the name of its image", "FROM base AS base\nFROM base", Options{},
		[]string{"base: base", "base:", "stage-1:"}},
	{"scopes of arguments",
		"ARG I=absent G=global\nFROM --platform=$BUILDPLATFORM $I AS a\nRUN [\"1\"]\n" +
			"ARG G U TARGETARCH\nRUN [\"2\"]\nFROM a\nENV G=env\nRUN [\"3\"]",
		Options{Args: pairs{"I": "base", "X": "undeclared"}},
		[]string{"base: base", "a:", `3 run ["1"] [PATH=/bin] []`,
			`5 run ["2"] [PATH=/bin G=global TARGETARCH=amd64] []`,
			"stage-1:", `8 run ["3"] [PATH=/bin G=env TARGETARCH=amd64] []`}},
	{"a default that is not used is not expanded", "FROM base\nARG A=${B:?}\nCOPY $A .", Options{Args: pairs{"A": "a"}},
		[]string{"base: base", "stage-0:", "3 copy context: [a] /"}},
	{"substitutions", "FROM base\nARG V=1.2.3\nCOPY ${V//./_} ${V%%.*} ${U:-d} .", Options{},
		[]string{"base: base", "stage-0:", "3 copy context: [1_2_3 1 d] /"}},
	{"proxies", "FROM base\nRUN [\"1\"]\nARG no_proxy\nRUN [\"2\"]", Options{Args: pairs{"no_proxy": "n"}},
		[]string{"base: base", "stage-0:", `2 run ["1"] [PATH=/bin] [NO_PROXY=n no_proxy=n]`,
			`4 run ["2"] [PATH=/bin no_proxy=n] [NO_PROXY=n]`}},
	{"working directories", "FROM app\nUSER u\nWORKDIR a\nCOPY --parents x .\nWORKDIR /\nCOPY x ../y", Options{},
		[]string{"app: app", "stage-0:", "3 copy context: [] /srv/a u", "4 copy context: [x] /srv/a/",
			"6 copy context: [x] /y"}},
	{"heredocs", "FROM base\nSHELL [\"s\"]\nRUN <<-E\n\ta $PATH\n\tE\nRUN cat <<E >f\nb\nE\nRUN <<E\n#!/p\nE\n" +
		"COPY <<A <<'B' /d/\n'$PATH'\nA\n$PATH\nB", Options{},
		[]string{"base: base", "stage-0:", `3 run ["s" "a $PATH\n"] [PATH=/bin] []`,
			`6 run ["s" "cat <<E >f\nb\nE"] [PATH=/bin] []`, `9 run ["/dev/pipes/E"] [PATH=/bin] [] #!/p`,
			"12 copy context: [] /d/", `heredoc "'/bin'\n"`, `heredoc "$PATH\n"`}},
	{"mounts", "FROM app\nRUN --mount=target=. --mount=type=cache,target=/$A/ --mount=type=secret,id=s " +
		"--mount=type=secret,id=e,env=E --mount=type=secret,target=k --security=sandbox [\"x\"]", Options{},
		[]string{"app: app", "stage-0:", `2 run ["x"] [PATH=/bin A=image] []`, `bind "/srv" "" 755 context:`,
			`cache "/image" "/image" 755 <nil>`, `secret "/run/secrets/s" "s" 400 <nil>`, `secret "" "e" 400 <nil>`,
			`secret "/srv/k" "k" 400 <nil>`}},
	{"an optional ssh agent",
		"FROM base\nRUN --mount=type=ssh --mount=type=ssh,id=a,required=false --mount=type=tmpfs,target=/t [\"x\"]",
		Options{}, []string{"base: base", "stage-0:", `2 run ["x"] [PATH=/bin] []`, `tmpfs "/t" "" 755 <nil>`}},
	{"the shape of Rails", rails, Options{}, []string{
		"base: base", "runtime:", "5 copy context: [] /rails",
		"build:", "9 copy context: [Gemfile Gemfile.lock] /rails/",
		`10 run ["/bin/sh" "-c" "bundle install"] [PATH=/bin BUNDLE_PATH=/bundle] []`, "11 copy context: [.] /rails/",
		"stage-2:", "14 copy build [/bundle] /bundle rails:rails", "15 copy build [/rails] /rails rails:rails"}},
	{"triggers", "FROM base AS first\nFROM triggers AS a\nONBUILD COPY $T .\nFROM a AS b\nFROM b", Options{},
		[]string{"triggers: triggers", "base: base", "first:", "a:", "2 copy first [a] /b", "b:",
			"4 copy context: [1] /", "stage-3:"}},
	{"named contexts",
		"FROM absent AS a\nRUN x\nFROM docker.io/library/files:latest\nCOPY --from=a x y\nCOPY --from=files x y",
		Options{Contexts: pairs{"a": "app", "files": ""}},
		[]string{"docker.io/library/files:latest:", "3 copy context:files [/] /", "a: app", "stage-1:",
			"4 copy a [x] /y", "5 copy context:files [x] /y"}},
	{"a file from Windows",
		"\ufeff# syntax=docker/dockerfile:1.7-labs\r\n# escape=`\r\nFROM base\r\nCOPY a\\b `\r\n c\r\n",
		Options{}, []string{"base: base", "stage-0:", `4 copy context: [a\b] /c`}},
}

func TestPlan(t *testing.T) {
	for _, c := range plans {
		t.Run(c.name, func(t *testing.T) {
			stages, err := plan(c.text, c.options)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c.want, summary(stages)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestNotes(t *testing.T) {
	for text, want := range map[string]int{
		rails: 1, "# check=skip=all;error=true\nFROM base": 1, "# check=skip=all\nFROM base": 0, "FROM base": 0,
	} {
		if got := Notes([]byte(text)); len(got) != want {
			t.Errorf("%.60q: %q", text, got)
		}
	}
}

func TestConfiguration(t *testing.T) {
	stages, err := plan(`FROM app AS a
ARG P="80 53/udp"
ENV A=new B=$A
LABEL b=$B
EXPOSE $P 8000-8001
ENTRYPOINT run it
VOLUME /v
USER 1:2
STOPSIGNAL SIGINT
HEALTHCHECK --retries=2 CMD ["ok"]
MAINTAINER me
ONBUILD RUN later
RUN true`, Options{Labels: pairs{"c": "$B"}})
	if err != nil {
		t.Fatal(err)
	}
	var want dockerspec.DockerOCIImageConfig
	if err := json.Unmarshal([]byte(`{"Env": ["PATH=/bin", "A=new", "B=image"], "WorkingDir": "/srv", "User": "1:2",
		"Labels": {"a": "1", "b": "image", "c": "$B"}, "Entrypoint": ["/bin/sh", "-c", "run it"], "Volumes": {"/v": {}},
		"ExposedPorts": {"80/tcp": {}, "53/udp": {}, "8000/tcp": {}, "8001/tcp": {}}, "StopSignal": "SIGINT",
		"Healthcheck": {"Test": ["CMD", "ok"], "Retries": 2}, "OnBuild": ["RUN later"]}`), &want); err != nil {
		t.Fatal(err)
	}
	base, s := stages[0].Config.Config, stages[1]
	if diff := cmp.Diff(want, s.Config.Config); diff != "" || s.Config.Author != "me" {
		t.Errorf("author %q: %s", s.Config.Author, diff)
	}
	if len(base.Labels) != 1 || base.Env[1] != "A=image" {
		t.Errorf("the base image's configuration has changed: %+v", base)
	}
	if got := s.Steps[len(s.Steps)-1].CreatedBy; got != "RUN |1 P=80 53/udp /bin/sh -c true # buildkit" {
		t.Errorf("history: %s", got)
	}
}

var refusals = []struct{ text, want string }{
	{"", "1: file with no instructions"},
	{"ARG A", "has no FROM"},
	{"RUN x\nFROM base", "1: only ARG"},
	{"# syntax=example/other\nFROM base", "does not support the front end example/other"},
	{"FROM base\nRUM x", "2: unknown instruction: RUM (did you mean RUN?)"},
	{"FROM base\n\nRUN <<E\nx", "3: unterminated heredoc"},
	{"FROM base\nCOPY --parents x", "2: COPY requires"},
	{"FROM base\nRUN []", "2: RUN has no command"},
	{"FROM base\nRUN --mount=type=ssh,required x", "2: the built-in container engine does not support RUN --mount"},
	{"FROM base\nARG R=true\nRUN --mount=type=ssh,required=$R x", "does not support RUN --mount=type=ssh,required"},
	{"FROM base\nRUN --network=host x", "2: the built-in container engine does not support RUN --network=host"},
	{"FROM base\nRUN --security=insecure x", "2: the built-in container engine does not support RUN --security"},
	{"FROM base\nRUN --device=a/b=c x", "2: the built-in container engine does not support RUN --device"},
	{"FROM base\nRUN --mount=type=cache x", "2: a mount needs a target"},
	{"FROM --platform=linux/arm64 base", "1: the built-in container engine does not support builds for linux/arm64"},
	{"FROM $A", "1: the image of FROM $A is empty"},
	{"FROM base AS a\nFROM absent AS b\nFROM a\nCOPY --from=b x y", "2: no image absent"},
	{"FROM base AS a\nCOPY --from=a x y", "2: the stage a must come before"},
	{"FROM base\nCOPY --from=-1 x y", "2: the stage -1 must come before"},
	{"FROM base\nCOPY --from=$A x y", "2: --from cannot have variables"},
	{"FROM base\nADD --checksum=x a b c/", "2: --checksum needs exactly one source"},
	{"FROM base\nENV A=${B:?needed}", "B: needed"},
	{"FROM base\nEXPOSE http", "2: invalid"},
	{"FROM base\nSTOPSIGNAL NONE", "2: invalid signal"},
	{"FROM base\nVOLUME $A", "2: a path of VOLUME is empty"},
	{"FROM broken", `1: the base image's ONBUILD "FROM base"`},
}

// tooLarge would fill the memory.
var tooLarge = []struct{ text, want string }{
	{"FROM base\nENV A=a\n" + strings.Repeat("ENV A=$A$A$A$A$A$A$A$A\n", 40), "expands to more than"},
	{"FROM base\nENV A=xxxxxxxx\nENV B=" + strings.Repeat("${A//x/", 20) + "yy" + strings.Repeat("}", 20),
		"3: the Dockerfile expands"},
	{"FROM base\nUSER " + strings.Repeat("${A:-", maxReferences+1), "2: a text has more than"},
	{"FROM base\n" + strings.Repeat("USER a\n", maxInstructions), "more than 2000 instructions"},
}

func TestRefusals(t *testing.T) {
	for _, c := range append(tooLarge, refusals...) {
		if _, err := plan(c.text, Options{}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.80q: got %v, want %q", c.text, err, c.want)
		}
	}
	if _, err := plan("FROM base", Options{Target: "x"}); err == nil || !strings.Contains(err.Error(), `stage "x"`) {
		t.Errorf("an unknown target: %v", err)
	}
}

// FuzzPlan: a plan has each stage after those that it uses, and only absolute paths to write to.
//
//test:tags fuzzed
func FuzzPlan(f *testing.F) {
	for _, c := range plans {
		f.Add(c.text)
	}
	for _, c := range refusals {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		stages, _ := plan(text, Options{Contexts: pairs{"files": ""}})
		seen := map[*Stage]bool{nil: true}
		for _, s := range stages {
			ok := seen[s.Base] && !seen[s]
			for _, step := range s.Steps {
				if c := step.Copy; c != nil {
					ok = ok && seen[c.From.Stage] && strings.HasPrefix(c.Dest, "/")
				}
				if r := step.Run; r != nil {
					for _, m := range r.Mounts {
						ok = ok && (m.Content == nil || seen[m.Content.From.Stage])
						ok = ok && (m.Target == "" || m.Target[0] == '/')
					}
				}
			}
			seen[s] = true
			if !ok {
				t.Fatalf("stage %s of %q", s.Name, summary(stages))
			}
		}
	})
}

// TestVariablesCount: each step may keep a list of all variables before it.
func TestVariablesCount(t *testing.T) {
	text := "FROM scratch\nENV"
	for i := range 2000 {
		text += fmt.Sprintf(" V%d=1", i)
	}
	_, err := Plan([]byte(text+strings.Repeat("\nENV A=1\nRUN x", 900)), Options{})
	if err == nil || !strings.Contains(err.Error(), "16 MiB") {
		t.Errorf("got %v", err)
	}
}
