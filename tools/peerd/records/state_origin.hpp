// Recognizes a state file that was copied, and so may lack writes and votes that its daemon has acknowledged.
#pragma once

#include <string>

namespace peerd {

/// Returns true if the directory's state.db is another file than `note_state_origin` has seen.
bool is_copied_state(const std::string& directory);
/// Accepts the present file. A failure is ignored, so the file may count as copied again.
void note_state_origin(const std::string& directory);

}  // namespace peerd
