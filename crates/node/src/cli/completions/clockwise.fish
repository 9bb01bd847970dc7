# Completes the command line of clockwise in fish. The program knows the words, so this file never changes with them.

function __clockwise_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l lines (printf '%s\0' $words[2..] "$current" | $words[1] complete 2>/dev/null)
    if test "$lines[1]" = :files
        __fish_complete_path (string replace -r -- '^--[^=]*=' '' "$current")
    else
        string join \n -- $lines
    end
end

complete -c clockwise -f -a '(__clockwise_complete)'
