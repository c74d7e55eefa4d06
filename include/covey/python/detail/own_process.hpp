// A Python object in a process that belongs to one actor of C++.
#pragma once

#include <covey/python/detail/protocol.hpp>

#include <memory>
#include <string>
#include <string_view>

namespace covey::python::detail {

struct companion;

/// The process ends with it. Its functions throw errc::peer_lost once the process has died.
class own_process {
public:
    /// The process sees the GPUs of the awaiting actor. Throws as python::call.
    task<void> start(request create, double cores);
    /// The reply is `returned`, with its arrays fetched, or `raised`.
    task<reply> call(request what) const;
    /// Deletes the object, and ends the process.
    task<void> stop();

private:
    std::shared_ptr<const companion> m_process;
};

/// Returns the text of the module that has this class, and of all that it imports, as far as they are in the working directory or in
/// PYTHONPATH.
std::string source_of(std::string_view type);

}  // namespace covey::python::detail
