// The error for a column that needs a type, and has had only nulls.
#pragma once

#include <covey/data/error.hpp>

namespace covey::data::detail {

class untyped_column : public data_error {
public:
    using data_error::data_error;
};

}  // namespace covey::data::detail
