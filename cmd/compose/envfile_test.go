package compose

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/google/go-cmp/cmp"
)

// envFileOf writes an env file for a test.
func envFileOf(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "a.env")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestEnvFileValues: values are those that docker compose reads, and text that it would lose is kept.
func TestEnvFileValues(t *testing.T) {
	lookup := func(name string) (string, bool) {
		value, ok := map[string]string{"HOST": "db1", "EMPTY": ""}[name]
		return value, ok
	}
	for name, test := range map[string]struct {
		text string
		want map[string]string
		note string // part of the note, "" if there is none
	}{
		"dollar and letters": {`P=Su$Xer7!secret`, map[string]string{"P": `Su$Xer7!secret`}, `P: a "$"`},
		"bcrypt": {
			`P=admin:$2y$05$abcdefgh`,
			map[string]string{"P": `admin:$2y$05$abcdefgh`},
			`P: a "$"`,
		},
		"dollars and digits":   {`P=a$1$2`, map[string]string{"P": `a$1$2`}, ""},
		"dollar at the end":    {`P=abc$`, map[string]string{"P": `abc$`}, ""},
		"open brace":           {`P=a${b`, map[string]string{"P": `a${b`}, `P: a "$"`},
		"braces without name":  {`P=a${}$x`, map[string]string{"P": `a${}$x`}, `P: a "$"`},
		"braces":               {`P=http://${NOWHERE}:80`, map[string]string{"P": `http://${NOWHERE}:80`}, `P: a "$"`},
		"two dollars":          {`P=a$$b`, map[string]string{"P": `a$b`}, `"$$" stands for one`},
		"in single quotes":     {`P='Su$Xer7 $$ #'`, map[string]string{"P": `Su$Xer7 $$ #`}, ""},
		"in double quotes":     {`P="Su$Xer7 \$HOST $HOST"`, map[string]string{"P": `Su$Xer7 $HOST db1`}, `P: a "$"`},
		"set elsewhere":        {`P=$HOST-${HOST}`, map[string]string{"P": `db1-db1`}, ""},
		"set in the file":      {"A=1\nB=$A$A", map[string]string{"A": "1", "B": "11"}, ""},
		"default":              {`P=${NOWHERE:-x}${EMPTY:-y}${EMPTY-z}`, map[string]string{"P": `xy`}, ""},
		"default that is none": {`P=${NOWHERE:-a$NOTHING}`, map[string]string{"P": `a$NOTHING`}, `P: a "$"`},
		"comment":              {`P=80 # the port`, map[string]string{"P": `80`}, ""},
		"comment or not":       {`P=my pass #1`, map[string]string{"P": `my pass`}, `P: the text after " #"`},
		"number sign":          {`P=pass#1`, map[string]string{"P": `pass#1`}, ""},
		"quotes and a comment": {`P="a b" # c`, map[string]string{"P": `a b`}, ""},
		"quotes at the start":  {`P="-Xmx1g" -Dfoo=bar`, map[string]string{"P": `"-Xmx1g" -Dfoo=bar`}, "P: the quote"},
		"open quote": {
			"P='tis the season\nQ=it's",
			map[string]string{"P": "'tis the season", "Q": "it's"},
			"P: the quote",
		},
		"quote inside": {`P=it's "so"`, map[string]string{"P": `it's "so"`}, ""},
		"several lines": {
			"P=\"-----BEGIN\nabc=\n-----END\"\nQ=1",
			map[string]string{"P": "-----BEGIN\nabc=\n-----END", "Q": "1"},
			"",
		},
		"escapes":         {`P="a\nb\"c"`, map[string]string{"P": "a\nb\"c"}, ""},
		"backslashes":     {`P=C:\new\$x`, map[string]string{"P": `C:\new\$x`}, `P: a "$"`},
		"accents":         {`P=Grüße`, map[string]string{"P": "Grüße"}, ""},
		"export":          {"export P=1\nexportable=2", map[string]string{"P": "1", "exportable": "2"}, ""},
		"empty":           {"P=\nQ=''\n", map[string]string{"P": "", "Q": ""}, ""},
		"spaces":          {"  P = a b  \n\n # c\n\tQ: 1", map[string]string{"P": "a b", "Q": "1"}, ""},
		"from outside":    {"HOST\n", map[string]string{"HOST": "db1"}, ""},
		"from nowhere":    {"NOWHERE", map[string]string{}, "a line without"},
		"url with colon":  {"P=http://a:1/?b=c", map[string]string{"P": "http://a:1/?b=c"}, ""},
		"windows lines":   {"P=a\r\nQ=\"b\r\nc\"\r\n", map[string]string{"P": "a", "Q": "b\nc"}, ""},
		"old mac lines":   {"P=a\rQ=b\r", map[string]string{"P": "a", "Q": "b"}, ""},
		"byte order mark": {"\ufeffP=a", map[string]string{"P": "a"}, ""},
		"utf-16":          {"\xff\xfeP\x00=\x00\xfc\x00\n\x00", map[string]string{"P": "ü"}, ""},
		"utf-16, big end": {"\xfe\xff\x00P\x00=\x00\xfc", map[string]string{"P": "ü"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := map[string]string{}
			notes, err := readEnvFile(envFileOf(t, test.text), lookup, got)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Errorf("the values differ (-want +got):\n%s", diff)
			}
			if said := strings.Join(notes, "\n"); (test.note == "") != (said == "") || !strings.Contains(said,
				test.note) {
				t.Errorf("notes %q, want %q", said, test.note)
			}
			if test.note != "" || strings.ContainsAny(test.text, "\r\x00") {
				return
			}
			compose, err := dotenv.ParseWithLookup(strings.NewReader(test.text), lookup)
			if diff := cmp.Diff(compose, got); diff != "" || err != nil {
				t.Errorf("docker compose reads something else (-compose +got), and there is no note: %v\n%s", err, diff)
			}
		})
	}
}

// TestEnvFileErrors: every invalid line is reported, with its place and without its text, which may be secret.
func TestEnvFileErrors(t *testing.T) {
	for name, test := range map[string]struct {
		text  string
		lines []string
	}{
		"no names": {"A=1\nB C=2\n\"a\": 1,\nD=4\n}", []string{":2: this is not a variable", ":3: ", ":5: "}},
		"windows-1252": {
			"A=1\nP=Gr\xfc\xdfe",
			[]string{":2: a character is not in UTF-8: save the file as UTF-8"},
		},
		"utf-16 without a mark": {"P\x00=\x00a\x00", []string{": it is in UTF-16 without a byte order mark"}},
		"no text":               {"A=1\nB=a\x00b", []string{":2: this is not text"}},
		"required":              {"A=1\n\nB=${C:?who}", []string{":3: B: required variable C is missing a value: who"}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := readEnvFile(envFileOf(t, test.text), unknown, map[string]string{})
			if err == nil {
				t.Fatal("it is read")
			}
			lines := strings.Split(err.Error(), "\n")
			if !slices.EqualFunc(lines, test.lines, strings.Contains) {
				t.Errorf("got %q, want %q", lines, test.lines)
			}
		})
	}
}

// TestSecretBytes: a secret's file is not decoded as text. Its bytes stay as they are.
func TestSecretBytes(t *testing.T) {
	for _, content := range []string{"\ufeffa\r\nb\r", "\xff\xfea\x00", "Gr\xfc\xdfe", "a$b$$c\n"} {
		path := envFileOf(t, content)
		text := "services: {a: {image: x}}\nsecrets: {s: {file: " + path + "}}\nconfigs: {c: {file: " + path + "}}"
		stack, err := Load(t.Context(), Source{Files: []string{stdin}, Stdin: strings.NewReader(text), Stack: "shop"})
		if err != nil {
			t.Fatal(err)
		}
		secret, config := string(stack.Secrets[0].Spec.Data), string(stack.Configs[0].Spec.Data)
		if secret != content || config != content {
			t.Errorf("%q became %q and %q", content, secret, config)
		}
	}
}
