// dashboard.html and the files in completion/, built in.
#pragma once

namespace peerd {

extern const char* const dashboard_page;
extern const char* const bash_completion;
extern const char* const zsh_completion;
extern const char* const fish_completion;

}  // namespace peerd
