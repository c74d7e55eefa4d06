// Names of Arrow's types, for headers that do not need their definitions.
#pragma once

#include <memory>

// NOLINTBEGIN(readability-identifier-naming)
/// @cond
namespace arrow {
class RecordBatch;
class Schema;
namespace compute {
class Expression;
class FunctionOptions;
}  // namespace compute
namespace fs {
class FileSystem;
}
}  // namespace arrow
/// @endcond
// NOLINTEND(readability-identifier-naming)

namespace covey::data {

/// Rows in Arrow's columnar form. Include <arrow/api.h> to look inside.
using batch = std::shared_ptr<arrow::RecordBatch>;

namespace detail {
using schema_ptr = std::shared_ptr<arrow::Schema>;
}

}  // namespace covey::data
