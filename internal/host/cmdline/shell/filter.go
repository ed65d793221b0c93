package shell

import (
	"path"
	"regexp"
	"strconv"
	"strings"

	"etcd-steward/internal/host/conf"
)

// filterOutput evaluates a program if its output depends only on its arguments and on files. Otherwise ok is
// false.
func (x scope) filterOutput(words []conf.Argument) (t truth, ok bool) {
	var args, options []string
	for _, w := range words[1:] {
		if w.Unclear != "" {
			return unknown, false
		}
		if strings.HasPrefix(w.Text, "-") && len(w.Text) > 1 {
			options = append(options, w.Text)
		} else {
			args = append(args, w.Text)
		}
	}
	name := path.Base(words[0].Text)
	out := ""
	switch name {
	case "dirname", "basename", "readlink", "realpath":
		if len(args) == 0 || strings.HasPrefix(name, "re") && !x.locates(args[0]) {
			return unknown, false
		}
		switch name {
		case "dirname":
			out = path.Dir(args[0])
		case "basename":
			out = path.Base(args[0])
			if len(args) > 1 && out != args[1] {
				out = strings.TrimSuffix(out, args[1])
			}
		default:
			out = x.absolute(args[0])
		}
		out += "\n"
	case "which":
		x.out.write(strings.Join(args, "\n") + "\n")
		return unknown, true
	default:
		if out, ok = x.filterText(name, strings.Join(options, " "), args); !ok {
			return unknown, false
		}
	}
	x.out.write(out)
	return yes, true
}

var cutField = regexp.MustCompile(`^-d(.) -f([1-9][0-9]?)$`)

// filterText returns the output of a program that reads a file or a pipe, in one of the few forms by which
// scripts extract variables from files.
func (x scope) filterText(program, options string, args []string) (text string, ok bool) {
	var edit func(line string) string
	cut := cutField.FindStringSubmatch(options)
	switch {
	case program == "cat" && options == "":
		edit = func(line string) string { return line }
	case program == "xargs" && options == "" && len(args) == 0:
	case program == "cut" && cut != nil:
		n, _ := strconv.Atoi(cut[2])
		edit = func(line string) string {
			fields := strings.Split(strings.TrimSuffix(line, "\n"), cut[1])
			return fields[min(n, len(fields))-1] + "\n"
		}
	case (program == "grep" || program == "egrep") && len(args) > 0 && strings.Trim(options, "-vE ") == "":
		rx, err := regexp.Compile(args[0])
		if err != nil {
			return "", false
		}
		args = args[1:]
		edit = func(line string) string {
			if rx.MatchString(strings.TrimSuffix(line, "\n")) == strings.Contains(options, "v") {
				return ""
			}
			return line
		}
	default:
		return "", false
	}
	switch {
	case len(args) == 1 && x.locates(args[0]):
		b, err := x.Read(x.absolute(args[0]))
		if err != nil {
			return "", false
		}
		text = string(b)
	case len(args) > 0 || x.in == nil || x.in.unclear != "":
		return "", false
	default:
		text = x.in.text.String()
	}
	if program == "xargs" { // which has quotes of its own
		return strings.Join(strings.Fields(text), " ") + "\n", !strings.ContainsAny(text, "'\"\\")
	}
	var out strings.Builder
	for line := range strings.Lines(text) {
		out.WriteString(edit(line))
	}
	return out.String(), true
}
