package shell

import (
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"etcd-steward/internal/host/conf"
)

func (x scope) noteWritten(name string) {
	if !x.locates(name) || name == "" || strings.HasPrefix(name, "/dev/") {
		return
	}
	if name = x.absolute(name); !slices.Contains(x.Written, name) && len(x.Written) < maxCommands {
		x.Written = append(x.Written, name)
	}
}

// noteRedirects notes the files that a statement's output goes to.
func (x scope) noteRedirects(st *syntax.Stmt) {
	for _, redir := range st.Redirs {
		switch redir.Op {
		case syntax.RdrOut, syntax.AppOut, syntax.RdrClob, syntax.RdrAll, syntax.AppAll:
			if words := x.expandWords([]*syntax.Word{redir.Word}); len(words) == 1 && words[0].Unclear == "" {
				x.noteWritten(words[0].Text)
			}
		}
	}
}

// noteWrites notes the files that a program writes, if the program is known for that.
func (x scope) noteWrites(words []conf.Argument) {
	var args []string
	inPlace := false
	for i, w := range words[1:] {
		switch {
		case w.Unclear != "":
		case w.Text == "-o" && i+2 < len(words): // envsubst, jinja2, sort
			x.noteWritten(words[i+2].Text)
		case strings.HasPrefix(w.Text, "-"):
			inPlace = inPlace || strings.HasPrefix(w.Text, "-i") || strings.HasPrefix(w.Text, "--in-place")
		default:
			args = append(args, w.Text)
		}
	}
	switch program := path.Base(words[0].Text); {
	case program == "tee":
		for _, name := range args {
			x.noteWritten(name)
		}
	case len(args) > 1 && (slices.Contains([]string{"cp", "mv", "install", "ln"}, program) ||
		inPlace && (program == "sed" || program == "perl")):
		x.noteWritten(args[len(args)-1])
	}
}
