// Recognizes a state file that was copied, and so may lack writes and votes that its daemon has acknowledged.
#pragma once

#include <string>

namespace peerd {

/// Returns true if the directory's state.db is another file than `note_state_origin` has seen.
bool is_copied_state(const std::string& directory);
/// Accepts the present file. A failure is ignored, so the file may count as copied again.
void note_state_origin(const std::string& directory);

/// A machine of `peerd init` may create a store only while it has this file, which a copy of its `cluster` folder lacks.
inline constexpr const char* first_start_file = "/first-start";
/// Returns true if `peerd init` or `join` has set the directory up, and it has no first_start_file.
bool has_had_store(const std::string& directory);

}  // namespace peerd
