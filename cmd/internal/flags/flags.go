// Package flags declares flags for urfave/cli, and formats their help as the docker command does. The names of a flag
// are written as "long,short".
package flags

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/docker/cli/opts"
	"github.com/google/shlex"
	"github.com/urfave/cli/v2"
)

// value is what the option types of docker/cli/opts implement.
type value interface {
	Set(string) error
	String() string
	Type() string
}

// option adapts such a value to urfave/cli, which copies a flag's value to its aliases by setting it again.
type option struct{ value }

const aliasCopy = "\x00alias"

// Set implements cli.Generic.
func (o option) Set(s string) error {
	if s == aliasCopy {
		return nil
	}
	return o.value.Set(s)
}

// Serialize implements cli.Serializer.
func (o option) Serialize() string { return aliasCopy }

// Var declares a flag with a value of any type.
func Var(v value, names, usage string) cli.Flag {
	long, short := split(names)
	return &cli.GenericFlag{Name: long, Aliases: short, Usage: usage, Value: option{v}}
}

// List declares a flag that may be repeated.
func List(list *opts.ListOpts, names, usage string) cli.Flag { return Var(list, names, usage) }

// String declares a flag whose default is *p.
func String(p *string, names, usage string) cli.Flag {
	long, short := split(names)
	return &cli.StringFlag{Name: long, Aliases: short, Usage: usage, Destination: p, Value: *p}
}

// Bool declares a flag that needs no value.
func Bool(p *bool, names, usage string) cli.Flag {
	long, short := split(names)
	return &cli.BoolFlag{Name: long, Aliases: short, Usage: usage, Destination: p, Value: *p}
}

// Given declares a flag that needs no value, and counts only if it is given. Its help shows no default.
func Given(p *bool, names, usage string) cli.Flag {
	long, short := split(names)
	return &cli.BoolFlag{Name: long, Aliases: short, Usage: usage, Destination: p, Value: *p, DisableDefaultText: true}
}

// Uint declares a flag for a number without a sign.
func Uint(p *uint64, names, usage string) cli.Flag {
	long, short := split(names)
	return &cli.Uint64Flag{Name: long, Aliases: short, Usage: usage, Destination: p, Value: *p}
}

// Int declares a flag for a number.
func Int(p *int64, names, usage string) cli.Flag {
	long, short := split(names)
	return &cli.Int64Flag{Name: long, Aliases: short, Usage: usage, Destination: p, Value: *p}
}

// Duration declares a flag for a time with its unit.
func Duration(p *time.Duration, names, usage string) cli.Flag {
	long, short := split(names)
	return &cli.DurationFlag{Name: long, Aliases: short, Usage: usage, Destination: p, Value: *p}
}

// WithDefault shows a default in the help of a flag whose zero value leaves the choice to the node.
func WithDefault(text string, f cli.Flag) cli.Flag {
	switch f := f.(type) {
	case *cli.Uint64Flag:
		f.DefaultText = text
	case *cli.DurationFlag:
		f.DefaultText = text
	case *cli.GenericFlag:
		f.DefaultText = text
	}
	return f
}

// Words returns the words of a command line that set a flag to its current value; none for the zero value.
func Words(f cli.Flag) []string {
	var values []string
	switch f := f.(type) {
	case *cli.BoolFlag:
		if *f.Destination {
			return []string{"--" + f.Name}
		}
	case *cli.StringFlag:
		values = []string{*f.Destination}
	case *cli.Uint64Flag:
		values = []string{nonZero(*f.Destination)}
	case *cli.DurationFlag:
		values = []string{nonZero(*f.Destination)}
	case *cli.GenericFlag:
		values = f.Value.(option).value.(*opts.ListOpts).GetSlice()
	}
	var words []string
	for _, value := range values {
		if value != "" {
			words = append(words, "--"+f.Names()[0], value)
		}
	}
	return words
}

func split(names string) (long string, short []string) {
	long, letter, ok := strings.Cut(names, ",")
	if ok {
		short = []string{letter}
	}
	return long, short
}

// Help renders a flag's line of help as the docker command does: letter, name, type of value, description, default.
func Help(f cli.Flag) string {
	d, ok := f.(cli.DocGenerationFlag)
	if !ok {
		return ""
	}
	kind, def := Kind(f)
	text := d.GetUsage()
	if b, isBool := f.(*cli.BoolFlag); def != "" && !(isBool && b.DisableDefaultText) {
		text += " (default " + def + ")"
	}
	names := f.Names()
	left := "      --" + names[0]
	if len(names) > 1 {
		left = "  -" + names[1] + ", --" + names[0]
	}
	if kind != "" {
		left += " " + kind
	}
	return left + "\t" + text
}

// Kind returns the type and the default of a flag, as the help shows them.
func Kind(f cli.Flag) (kind, def string) {
	switch f := f.(type) {
	case *cli.GenericFlag:
		return f.Value.(option).Type(), f.DefaultText
	case *cli.StringFlag:
		if f.DefaultText != "" {
			return "string", f.DefaultText
		}
		if f.Value != "" {
			return "string", strconv.Quote(f.Value)
		}
		return "string", ""
	case *cli.Uint64Flag:
		if f.DefaultText != "" {
			return "uint", f.DefaultText
		}
		return "uint", nonZero(f.Value)
	case *cli.Int64Flag:
		return "int", nonZero(f.Value)
	case *cli.DurationFlag:
		return "duration", cmp.Or(f.DefaultText, nonZero(f.Value))
	case *cli.BoolFlag:
		if f.Value {
			return "", "true"
		}
	}
	return "", ""
}

func nonZero[T comparable](v T) string {
	var zero T
	if v == zero {
		return ""
	}
	return fmt.Sprint(v)
}

// UintOption is a number that may be unset.
type UintOption struct{ Value *uint64 }

// Set implements value.
func (o *UintOption) Set(s string) error {
	n, err := strconv.ParseUint(s, 0, 64)
	if err != nil {
		return fmt.Errorf("%q is not a number of 0 or more", s)
	}
	o.Value = &n
	return nil
}

func (o *UintOption) String() string {
	if o.Value == nil {
		return ""
	}
	return strconv.FormatUint(*o.Value, 10)
}

// Type implements value.
func (*UintOption) Type() string { return "uint" }

// FloatOption is a number with a fraction; ratios are from 0 to 1.
type FloatOption float32

// Set implements value.
func (o *FloatOption) Set(s string) error {
	n, err := strconv.ParseFloat(s, 32)
	if err != nil {
		return fmt.Errorf("%q is not a number", s)
	}
	*o = FloatOption(n)
	return nil
}

func (o *FloatOption) String() string { return strconv.FormatFloat(float64(*o), 'g', -1, 32) }

// Type implements value.
func (*FloatOption) Type() string { return "float" }

// WordsOption is a command line, split as a shell does.
type WordsOption []string

// Set implements value.
func (o *WordsOption) Set(s string) error {
	words, err := shlex.Split(s)
	if err != nil {
		return err
	}
	*o = words
	return nil
}

func (o *WordsOption) String() string { return strings.Join(*o, " ") }

// Type implements value.
func (*WordsOption) Type() string { return "command" }

// WindowsOption is a flag for Windows containers. It accepts only "default".
type WindowsOption string

// Set implements value.
func (WindowsOption) Set(s string) error {
	if s == "default" {
		return nil
	}
	return errors.New("it is for Windows containers, which are not supported")
}

func (WindowsOption) String() string { return "" }

// Type implements value.
func (o WindowsOption) Type() string { return string(o) }
