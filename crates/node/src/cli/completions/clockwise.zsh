#compdef clockwise
# Completes the command line of clockwise in zsh. The program knows the words, so this file never changes with them.

_clockwise() {
  local -a lines
  lines=(${(f)"$(printf '%s\0' "${(@)words[2,CURRENT-1]}" "$PREFIX" | ${~words[1]} complete 2>/dev/null)"})
  if [[ $lines[1] == :files ]]; then
    compset -P '--*='
    _files
  else
    lines=("${(@)lines//:/\\:}")
    lines=("${(@)lines/$'\t'/:}")
    _describe clockwise lines
  fi
}

if [[ $funcstack[1] == _clockwise ]]; then _clockwise "$@"; else compdef _clockwise clockwise; fi
