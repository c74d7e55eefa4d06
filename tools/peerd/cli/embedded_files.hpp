// The files in dashboard/ and completion/, built in.
#pragma once

namespace peerd {

extern const char* const dashboard_page;
extern const char* const dashboard_style;
extern const char* const dashboard_script;
extern const char* const bash_completion;
extern const char* const zsh_completion;
extern const char* const fish_completion;

}  // namespace peerd
