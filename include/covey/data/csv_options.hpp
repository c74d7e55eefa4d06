// Options of the CSV format.
#pragma once

#include <cstdint>

namespace covey::data {

/// The dialect of CSV input. Each field is detected unless it is set.
struct csv_read_options {
    char delimiter = 0;      ///< separates fields
    char decimal_point = 0;  ///< '.' or ','
};

/// The dialect of CSV output.
struct csv_write_options {
    char delimiter = ',';           ///< separates fields
    bool spreadsheet_safe = false;  ///< adds a byte order mark, and keeps text from being run as a formula
};

}  // namespace covey::data
