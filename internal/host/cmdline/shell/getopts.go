package shell

import (
	"strconv"
	"strings"

	"etcd-steward/internal/host/conf"
)

// getopts reads the next option from the positional parameters, or from words of its own.
func (x scope) getopts(why string, words []conf.Argument) truth {
	if len(words) < 2 {
		return unknown
	}
	spec, name, args := words[0].Text, words[1].Text, words[2:]
	if len(args) == 0 {
		args = x.parameters()
	}
	index, clear := 1, words[0].Unclear == "" && words[1].Unclear == ""
	if v, ok := x.vars["OPTIND"]; ok {
		index, _ = strconv.Atoi(v.Value)
		clear = clear && v.Unclear == "" && index > 0 && index <= len(args)+1
	}
	for i := range min(index+1, len(args)) {
		clear = clear && args[i].Unclear == ""
	}
	if !clear {
		for _, name := range []string{"OPTARG", "OPTIND", name} {
			x.setText(name, "", why)
		}
		return unknown
	}
	option, index, ok := x.nextOption(spec, args, index)
	x.setText(name, option, "")
	x.setText("OPTIND", strconv.Itoa(index), "")
	return truthOf(ok)
}

// nextOption returns the option at an argument, and the number of the next argument. OPTARG gets its value.
func (x scope) nextOption(spec string, args []conf.Argument, index int) (option string, next int,
	ok bool,
) {
	if index > len(args) {
		return "?", index, false
	}
	arg := args[index-1].Text
	switch {
	case x.option > 0 && x.option < len(arg): // in the middle of -abc
	case arg == "--":
		return "?", index + 1, false
	case len(arg) < 2 || arg[0] != '-':
		return "?", index, false
	default:
		x.option = 1
	}
	option, rest := arg[x.option:x.option+1], arg[x.option+1:]
	x.option++
	spec, silent := strings.CutPrefix(spec, ":")
	at := strings.Index(spec, option)
	takes := at >= 0 && strings.HasPrefix(spec[at+1:], ":")
	delete(x.vars, "OPTARG")
	value := ""
	switch {
	case at < 0 || option == ":":
		value, option = option, "?"
	case takes && rest != "":
		value, rest, silent = rest, "", true
	case takes && index < len(args):
		index++
		value, silent = args[index-1].Text, true
	case takes && silent:
		value, option = option, ":"
	case takes:
		option = "?"
	}
	if silent && value != "" {
		x.setText("OPTARG", value, "")
	}
	if rest == "" {
		x.option = 0
		index++
	}
	return option, index, true
}
