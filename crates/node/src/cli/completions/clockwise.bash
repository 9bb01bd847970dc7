# Completes the command line of clockwise in bash. The program knows the words, so this file never changes with them.
# shellcheck shell=bash

_clockwise() {
  local current=${COMP_WORDS[COMP_CWORD]} words=() word
  # bash makes three words of --flag=value.
  for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    [[ $word == = ]] || words+=("$word")
  done
  [[ $current != = ]] || current=
  COMPREPLY=()
  while IFS=$'\t' read -r word _; do
    if [[ $word == :files ]]; then compopt -o default 2>/dev/null; else COMPREPLY+=("$word"); fi
  done < <(printf '%s\0' "${words[@]}" "$current" | "${1/#\~/$HOME}" complete 2>/dev/null)
}

complete -F _clockwise clockwise
